/**
 * Entry point of a client process, which runs in its own namespace. It receives commands over IPC,
 * writes its operation history to a JSON Lines file, and exits when the IPC channel closes.
 */
import { CatalogueClient } from "#src/client/api/catalogue-client.ts";
import { createWriteStream } from "node:fs";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { CallFailure } from "#src/core/retry/call-outcome.ts";
import { ByteWriter } from "#src/core/base/bytes.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { writeLayout } from "#src/core/protocol/layout-codec.ts";
import { partitionRows } from "../partition-rows.ts";
import { base64 } from "./history-line.ts";
import { ChaosLoad, type LoadOptions } from "./load.ts";

export interface LoadSettings extends LoadOptions {
  readonly addresses: readonly string[];
  readonly file: string;
  /** The monotonic clock reading at the start of the run. */
  readonly zeroMs: number;
}

/** A command for the client process. Each gets one `LoadResponse`, in order. */
export type LoadCommand =
  | { readonly kind: "pace"; readonly loops: number; readonly thinkMs: number }
  | { readonly kind: "end-load" }
  | { readonly kind: "read-all"; readonly keys: readonly Key[]; readonly withinMs: number }
  | { readonly kind: "statuses" }
  | { readonly kind: "rows" }
  | { readonly kind: "close" };

export interface CopiedRow {
  readonly key: Key;
  /** Null when the node cannot read it. */
  readonly record: string | null;
}

export interface LoadResponse {
  /** Keys that could not be read, with the last error. */
  readonly unread?: readonly { readonly key: Key; readonly reason: string }[];
  readonly statuses?: readonly NodeStatus[];
  readonly rows?: readonly { readonly node: NodeId; readonly rows: readonly CopiedRow[] }[];
  /** The encoded layout in base64, sent together with the rows. */
  readonly layout?: string;
  readonly problem?: string;
}

const CONNECT_WITHIN_MS = 20_000;
const READERS = 16;

const settings = JSON.parse(process.argv[2]!) as LoadSettings;
const lines = createWriteStream(settings.file);
const client = await connected();
await new CatalogueClient(client).declare("siblings", { kind: "dynamo", conflicts: "siblings" });
const load = new ChaosLoad(client, settings, now, (line) =>
  lines.write(`${JSON.stringify(line)}\n`),
);

process.on("message", (command: LoadCommand) => {
  void respond(command);
});
process.once("disconnect", () => process.exit(1));
process.send!({});

/** The nodes may still be starting. */
async function connected(): Promise<RemoteClient> {
  for (const until = now() + CONNECT_WITHIN_MS; ;) {
    try {
      // Reconnect quickly, so that a restarted node is used right away.
      return await RemoteClient.connect(settings.addresses, { reconnectDelayMsMax: 200 });
    } catch (error) {
      if (now() > until) throw error;
      await sleep(100);
    }
  }
}

function now(): number {
  return Number(process.hrtime.bigint() / 1_000n) / 1_000 - settings.zeroMs;
}

async function respond(command: LoadCommand): Promise<void> {
  const result = await execute(command).catch((error: unknown) => ({ problem: String(error) }));
  process.send!(result);
}

async function execute(command: LoadCommand): Promise<LoadResponse> {
  switch (command.kind) {
    case "pace":
      load.pace(command.loops, command.thinkMs);
      return {};
    case "end-load":
      await load.end();
      return {};
    case "read-all":
      return { unread: await readAll(command.keys, command.withinMs) };
    case "statuses":
      return { statuses: await statuses() };
    case "rows":
      return { rows: await rows(), layout: layoutText() };
    case "close":
      lines.end();
      await once(lines, "close");
      return {};
    default:
      return command satisfies never;
  }
}

/** Reads each key from all its replicas, retrying until it succeeds or the time is up. */
async function readAll(
  keys: readonly Key[],
  withinMs: number,
): Promise<{ readonly key: Key; readonly reason: string }[]> {
  const until = now() + withinMs;
  const unread: { readonly key: Key; readonly reason: string }[] = [];
  const left = [...keys];
  const read = async (): Promise<void> => {
    for (let key = left.pop(); key !== undefined; key = left.pop()) {
      const reason = await readKey(key, until);
      if (reason !== undefined) unread.push({ key, reason });
    }
  };
  await Promise.all(Array.from({ length: READERS }, read));
  return unread;
}

async function readKey(key: Key, until: number): Promise<string | undefined> {
  const all = Math.min(3, client.layout().ownersEach);
  const levels = { r: all, pr: all, w: 1, pw: 1 };
  const request = clientRequest({ operation: "get", key, ...levels });
  for (;;) {
    const read = { key, request, value: undefined, mayRetry: false };
    const outcome = await load.execute(`${settings.client}.reader`, read);
    if (outcome.kind !== "failed") return undefined;
    if (now() > until) return `${outcome.code}: ${outcome.detail}`;
    await sleep(50);
  }
}

async function statuses(): Promise<readonly NodeStatus[]> {
  const pending = client.layout().nodes.map(({ id }) => client.status(id));
  const isStatus = (response: NodeStatus | CallFailure): response is NodeStatus => {
    return !("kind" in response);
  };
  return (await Promise.all(pending)).filter(isStatus);
}

function layoutText(): string {
  const writer = new ByteWriter();
  writeLayout(writer, client.layout());
  return base64(writer.bytes.subarray(0, writer.length));
}

async function rows(): Promise<NonNullable<LoadResponse["rows"]>> {
  const layout = client.layout();
  return Promise.all(
    layout.nodes.map(async ({ id }) => {
      const found: CopiedRow[] = [];
      for (let partition = 0; partition < layout.partitionCount; partition++) {
        if (!layout.isOwner(id, partition)) continue;
        for (const { key, record } of await partitionRows(client, id, partition)) {
          found.push({ key, record: record.length === 0 ? null : base64(record) });
        }
      }
      return { node: id, rows: found };
    }),
  );
}
