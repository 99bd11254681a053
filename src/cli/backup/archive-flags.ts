/** The arguments and flags that `backup`, `verify` and `restore` share. */
import { readFileSync } from "node:fs";
import { type Command, InvalidArgumentError } from "commander";
import { toFullKey, type UserKey } from "../../client/request/user-key.ts";
import { prefixOption } from "../kv/request-flags.ts";
import { BackupError } from "../../backup/storage/backup-error.ts";
import { DirectoryStore } from "../../backup/storage/directory-store.ts";
import type { ObjectStore } from "../../backup/storage/object-store.ts";

export interface ArchiveFlags {
  readonly encryptionKeyFile?: string;
  readonly bucket?: string;
}

export interface SnapshotFlags extends ArchiveFlags {
  readonly prefix?: UserKey;
  readonly at?: number;
}

const LOCATION_HELP = `
The location is a directory or s3://BUCKET/PREFIX. S3 uses AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY, or else an instance role or a web identity. It also reads AWS_SESSION_TOKEN,
AWS_REGION and AWS_ENDPOINT_URL.`;

export function archiveFlags(command: Command, verb: string, location = "<location>"): Command {
  return command
    .argument(location, "directory or s3://BUCKET/PREFIX")
    .option("--encryption-key-file <file>", "file with a key of 64 hexadecimal digits")
    .option("-b, --bucket <name>", `${verb} only this bucket (default: all buckets)`, parseBucket)
    .addHelpText("after", LOCATION_HELP);
}

export function snapshotFlags(command: Command, verb: string): Command {
  return archiveFlags(command, verb)
    .addOption(prefixOption(`${verb} only`))
    .option(
      "--at <moment>",
      `${verb} the keys as of this moment (default: the newest)`,
      parseMoment,
    );
}

/** A time without a zone is rejected, because it would mean different moments on two machines. */
function parseMoment(text: string): number {
  const day = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:?\d\d)$/.exec(
    text,
  )?.[1];
  const ms = Date.parse(text);
  // JavaScript would read February 30 as a day in March.
  if (day !== undefined && !Number.isNaN(ms) && new Date(day).toISOString().startsWith(day)) {
    return ms;
  }
  throw new InvalidArgumentError("Expected a time with a zone, such as 2026-03-01T14:30:00Z.");
}

export function parseBucket(name: string): string {
  // Building a key validates the bucket name.
  toFullKey(name, "key");
  return name;
}

export async function storeAt(location: string): Promise<ObjectStore> {
  if (location.startsWith("s3://")) {
    const { S3Store } = await import("../../backup/storage/s3-store.ts");
    return new S3Store(location, process.env);
  }
  const scheme = /^[a-z0-9]+:\/\//i.exec(location)?.[0];
  if (scheme === undefined) return new DirectoryStore(location);
  const remedy = "pass a directory or s3://BUCKET/PREFIX";
  throw new BackupError("usage", `a location cannot start with ${scheme}`, remedy);
}

export function encryptionKeyOf({ encryptionKeyFile }: ArchiveFlags): Uint8Array | undefined {
  if (encryptionKeyFile === undefined) return undefined;
  // The path is not shown, because it may be a key that was passed by mistake.
  let problem = "the file must contain 64 hexadecimal digits";
  try {
    const text = readFileSync(encryptionKeyFile, "utf8").trim();
    if (/^[0-9a-f]{64}$/i.test(text)) return Buffer.from(text, "hex");
  } catch (error) {
    problem = `cannot read the file: ${(error as NodeJS.ErrnoException).code!}`;
  }
  const remedy = "pass the path of a key file; openssl rand -hex 32 prints a new key";
  throw new BackupError("usage", `--encryption-key-file: ${problem}`, remedy);
}
