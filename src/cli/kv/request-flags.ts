/**
 * Defines the flags of key commands and builds a `ClientRequest` from them. The core defines the
 * meaning of each option.
 */
import { InvalidArgumentError, Option, type Command } from "commander";
import { Context } from "../../client/request/context.ts";
import { parsePrefix, parseTuple } from "../../client/request/tuple-json.ts";
import { toFullKey, type UserKey } from "../../client/request/user-key.ts";
import type { ClientRequest, Level, OperationKind } from "../../core/protocol/requests.ts";
import { clientRequest, TTL_MS_MAX } from "../../core/protocol/requests.ts";
import { clusterFlags, durationOption, parseLevel, type ClusterFlags } from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { printStderr } from "../shared/output.ts";
import { NAMED_LEVELS, type NamedLevel } from "../../core/model/buckets/level.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { AtomicBatch } from "../../core/protocol/atomic-batch.ts";
import { withCondition } from "../../client/request/key-version.ts";

export interface RequestFlags extends ClusterFlags {
  readonly bucket: string;
  readonly tuple?: true;
  readonly consistency?: NamedLevel;
  readonly r?: Level;
  readonly w?: Level;
  readonly pr?: Level;
  readonly pw?: Level;
  readonly session?: boolean;
  readonly context?: Uint8Array;
  readonly ifVersion?: string;
  readonly ifAbsent?: true;
  /** The time to live in milliseconds. */
  readonly ttl?: number;
}

export const BUCKET_DEFAULT = "default";

export function bucketFlag(command: Command): Command {
  return command.addOption(
    new Option("-b, --bucket <name>", "bucket name").env("GRAMME_BUCKET").default(BUCKET_DEFAULT),
  );
}

/** `effect` starts the description, as in "list only". */
export function prefixOption(effect: string): Option {
  const description = `${effect} plain keys with this prefix, or tuple keys such as '["ada"]'`;
  return new Option("-p, --prefix <prefix>", description).argParser((text): UserKey => {
    const prefix = parsePrefix(text);
    // An unset shell variable must not select every key.
    if (prefix.length === 0) throw new InvalidArgumentError("Omit the flag to select all keys.");
    toFullKey(BUCKET_DEFAULT, prefix);
    return prefix;
  });
}

/** Adds the key argument and `--tuple`. */
export function keyArgument(command: Command): Command {
  return command
    .argument("<key>")
    .option("--tuple", `the key is a tuple, written as a JSON array: '["ada",17]'`);
}

/** Listings print a tuple key as a JSON array, which is easily pasted without `--tuple`. */
export function parseKey(text: string, { tuple }: Pick<RequestFlags, "tuple">): UserKey {
  if (tuple) return parseTuple(text);
  if (text.startsWith("[") && text.endsWith("]")) {
    printStderr("warning: this is read as a plain key; for a tuple key, add --tuple");
  }
  return text;
}

/** Adds the flags shared by all key commands, and the quorum flags for the accesses listed. */
export function requestFlags(
  command: Command,
  accesses: readonly (keyof typeof QUORUM_FLAGS)[],
): Command {
  const level = new Option(
    "-c, --consistency <level>",
    "consistency level in a Dynamo bucket (default: the bucket's)",
  );
  bucketFlag(clusterFlags(command));
  command.addOption(level.choices(NAMED_LEVELS));
  for (const access of accesses) {
    for (const [flags, description] of QUORUM_FLAGS[access]) {
      command.option(flags, description, parseLevel);
    }
  }
  command.hook("preAction", () => {
    const { r, w, context } = command.opts<RequestFlags>();
    // A delete with a context writes without reading first.
    if (context !== undefined) {
      rejectFlags(command, ["--r", "--pr"], "has no effect with --context");
    }
    const usesRead = accesses.includes("read") && context === undefined && r === undefined;
    const usesWrite = accesses.includes("write") && w === undefined;
    if (usesRead || usesWrite) return;
    rejectFlags(command, ["--consistency"], "has no effect, because --r or --w overrides it");
  });
  return command.option(
    "--session",
    "make every later --session read see this result or a newer one",
  );
}

const QUORUM_FLAGS = {
  read: [
    ["-r, --r <level>", "replicas that must respond: a number, or a level such as quorum"],
    ["--pr <level>", "primary replicas that must respond"],
  ],
  write: [
    ["-w, --w <level>", "replicas that must acknowledge: a number, or a level such as quorum"],
    ["--pw <level>", "primary replicas that must acknowledge"],
  ],
} as const;

/** Adds `--context` to a write command. Its value comes from `get --json`. */
export function contextFlag(command: Command): Command {
  return command.addOption(
    new Option(
      "--context <token>",
      "replace only the versions read by this get --json (Dynamo buckets)",
    ).argParser((token) => {
      if (!/^[A-Za-z0-9_-]+$/.test(token)) {
        throw new InvalidArgumentError("Expected the context printed by get --json.");
      }
      return Context.parse(token).bytes;
    }),
  );
}

/** Adds `--if-version`. Its value comes from `get --json`. */
export function versionFlag(command: Command): Command {
  const description = "write only if this is the current version (linearizable buckets)";
  return command.addOption(new Option("--if-version <version>", description).conflicts("context"));
}

export function ttlOption(description: string): Option {
  return durationOption("--ttl", description, { minMs: 1, maxMs: TTL_MS_MAX });
}

/** Adds `--ttl`, for puts. */
export function ttlFlag(command: Command): Command {
  return command.addOption(ttlOption("time to live, such as 500ms, 90s, 15m, 12h or 7d"));
}

export function buildRequest(
  operation: OperationKind,
  flags: RequestFlags,
  target:
    | { readonly key: UserKey; readonly value?: Uint8Array }
    | { readonly home: Key; readonly body: AtomicBatch },
): ClientRequest {
  const { consistency = "default", r = consistency, w = consistency } = flags;
  const request = clientRequest({
    operation,
    ...("home" in target
      ? { key: target.home, body: target.body }
      : { ...target, key: toFullKey(flags.bucket, target.key) }),
    r,
    w,
    pr: flags.pr ?? "default",
    pw: flags.pw ?? "default",
    session: flags.session ?? false,
    timeoutMs: flags.timeout ?? 0,
    ttlMs: flags.ttl ?? 0,
    ...(flags.context !== undefined && { context: flags.context }),
  });
  return withCondition(request, flags);
}
