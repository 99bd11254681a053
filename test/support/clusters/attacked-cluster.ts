/** Three node processes with tokens and all gateways, as the target of `attacks.ts`. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { NodeProcess } from "../../../bench/nodes.ts";
import { type AttackTarget, prepareTarget } from "../faults/attacks.ts";
import { freePorts } from "../ports.ts";

export interface AttackedCluster extends AttackTarget, AsyncDisposable {
  /** The process id and the status of the node that has the gateways. */
  readonly pid: number;
  /** A second token, with admin and read grants. */
  readonly rootToken: string;
  status(): Promise<NodeStatus>;
}

const READY_WITHIN_MS = 60_000;
const GRANTS = {
  narrow: ["read default/*", "write default/*", "read db0/*", "write db0/*"],
  root: ["admin", "read *"],
};

export async function startAttackedCluster(
  maxMemory: string,
  flags: readonly string[] = [],
): Promise<AttackedCluster> {
  const dir = mkdtempSync(join(tmpdir(), "gramme-attack-"));
  const secrets = { narrow: generateToken("narrow"), root: generateToken("root") };
  const tokens = join(dir, "tokens");
  writeTokens(
    tokens,
    (["narrow", "root"] as const).map((name) => {
      const grants = GRANTS[name].map((line) => parseGrant(line) as Grant);
      return { name, hash: hashToken(secrets[name]), grants, expiresMs: undefined };
    }),
  );
  const secretFile = join(dir, "secret");
  writeFileSync(secretFile, generateToken("cluster"), { mode: 0o600 });
  const [http = 0, grpc = 0, redis = 0, ...natives] = await freePorts(6);
  const ports = { native: natives[0]!, http, grpc, redis };
  const peers = natives.map((port, index) => `n${index}=127.0.0.1:${port}`).join(",");
  const gateways = Object.entries({ http, grpc, redis }).flatMap(([name, port]) => [
    `--${name}`,
    `127.0.0.1:${port}`,
  ]);
  const nodes = natives.map((port, index) => {
    const id = `n${index}`;
    const args = ["--id", id, "--listen", `127.0.0.1:${port}`, "--peers", peers, "--log", "error"];
    args.push("--data-dir", join(dir, id), "--max-memory", maxMemory);
    args.push("--tokens", tokens, "--secret-file", secretFile, ...flags);
    return new NodeProcess(id, index === 0 ? [...args, ...gateways] : args, READY_WITHIN_MS);
  });
  const dispose = async (): Promise<void> => {
    await Promise.all(nodes.map((node) => node.kill()));
    rmSync(dir, { recursive: true, force: true });
  };
  const status = async (): Promise<NodeStatus> => {
    const headers = { authorization: `Bearer ${secrets.root}` };
    const response = await fetch(`http://127.0.0.1:${http}/v1/status`, { headers });
    return (await response.json()) as NodeStatus;
  };
  try {
    await Promise.all(nodes.map((node) => node.start()));
    const target = { ports, token: secrets.narrow };
    await prepareTarget(target);
    return {
      ...target,
      rootToken: secrets.root,
      pid: nodes[0]!.pid,
      status,
      [Symbol.asyncDispose]: dispose,
    };
  } catch (error) {
    await dispose();
    throw error;
  }
}
