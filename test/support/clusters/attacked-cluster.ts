/** Three node processes with tokens and all gateways, as the target of `attacks.ts`. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { type AttackTarget, prepareTarget } from "../faults/attacks.ts";
import { at, freePorts } from "../ports.ts";
import { ProcessCluster } from "./process-cluster.ts";

export interface AttackedCluster extends AttackTarget, AsyncDisposable {
  /** A second token, with admin and read grants. */
  readonly rootToken: string;
  /** Returns the status of the node that has the gateways. */
  status(): Promise<NodeStatus>;
}

const GRANTS = {
  narrow: ["read default/*", "write default/*", "read db0/*", "write db0/*"],
  root: ["admin", "read *"],
};

export async function startAttackedCluster(
  maxMemory: string,
  flags: readonly string[] = [],
): Promise<AttackedCluster> {
  const [http = 0, grpc = 0, redis = 0, ...natives] = await freePorts(6);
  const ports = { native: natives[0]!, http, grpc, redis };
  const gateways = ["--http", at(http), "--grpc", at(grpc), "--redis", at(redis)];
  const cluster: ProcessCluster = new ProcessCluster(natives, {
    args: ["--log", "error", "--max-memory", maxMemory, ...flags],
    ownArgs: (index) => [
      "--tokens",
      tokens,
      "--secret-file",
      secretFile,
      ...(index === 0 ? gateways : []),
    ],
  });
  const secrets = { narrow: generateToken("narrow"), root: generateToken("root") };
  const tokens = join(cluster.root, "tokens");
  writeTokens(
    tokens,
    (["narrow", "root"] as const).map((name) => {
      const grants = GRANTS[name].map((line) => parseGrant(line) as Grant);
      return { name, hash: hashToken(secrets[name]), grants, expiresMs: undefined };
    }),
  );
  const secretFile = join(cluster.root, "secret");
  writeFileSync(secretFile, generateToken("cluster"), { mode: 0o600 });
  const status = async (): Promise<NodeStatus> => {
    const headers = { authorization: `Bearer ${secrets.root}` };
    const response = await fetch(`http://127.0.0.1:${http}/v1/status`, { headers });
    return (await response.json()) as NodeStatus;
  };
  try {
    await cluster.startAll();
    const target = { ports, token: secrets.narrow };
    await prepareTarget(target);
    return {
      ...target,
      rootToken: secrets.root,
      status,
      [Symbol.asyncDispose]: () => cluster.end(),
    };
  } catch (error) {
    await cluster.end();
    throw error;
  }
}
