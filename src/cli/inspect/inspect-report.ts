/**
 * Prints the text report of `gramme inspect`: the contents of the directory, any problems, and
 * their consequences.
 */
import type {
  IdentityDocument,
  KeyDocument,
  LogEngineDocument,
  SegmentDocument,
  StoreDocument,
} from "./inspect-document.ts";
import { colorize, formatCount, print, formatBytes, formatTable } from "../shared/output.ts";

export function printReport(store: StoreDocument): void {
  print(`data directory ${colorize("bold", store.directory)}`);
  printIdentity(store.identity);
  if (store.log !== null) printLogEngine(store.log);
  else if (store.engine === null) print("rows       none stored yet");
  else print(`rows       stored by the ${store.engine} engine; inspect them with its own tools`);
  if (store.keys !== null && store.log !== null) printKeys(store.keys, store.log.totals.keys);
}

function printIdentity(identity: IdentityDocument): void {
  const { state, clusterId, nodeId, actor, generation, leaseEnd, bootFloor } = identity;
  switch (state) {
    case "nothing":
      print("identity   none: the next start creates one");
      return;
    case "damaged":
      print(`identity   ${colorize("red", "damaged")}: the next start creates a new one`);
      return;
    case "newer":
      print("identity   written by a newer release: this release cannot read or start it");
      return;
    case "found":
      print(
        `identity   node ${colorize("bold", nodeId!)} of cluster ${colorize("bold", clusterId!)}`,
      );
      print(`           actor ${actor}, generation ${generation}`);
      print(`           epochs from ${leaseEnd} on were never used, boot floor ${bootFloor}`);
      print(`           ${describeShutdown(identity)}`);
      if (identity.isVerified === false) {
        print("           restored data: the next start runs the restore check with other members");
      }
  }
}

function describeShutdown({
  isClean,
  isOriginalDirectory,
  hasMatchingRows,
}: IdentityDocument): string {
  if (isOriginalDirectory === false) {
    return "this directory is a copy: the next start uses a new actor ID";
  }
  if (hasMatchingRows === false) {
    return "the rows are older than the identity or unrelated: the next start uses a new actor ID";
  }
  if (isClean === true) return "clean shutdown: the next start resumes with this identity";
  return "unclean shutdown: the next start raises the boot floor";
}

function printLogEngine(log: LogEngineDocument): void {
  const manifests = log.manifests.map(({ file, state, generation }) => {
    return `${file} ${state === "good" ? `generation ${generation}` : state}`;
  });
  print(`log        store ${log.store}; ${manifests.join(", ")}`);
  print("");
  const counts = ["BYTES", "LIVE", "RECORDS", "KEYS", "DAMAGED", "FIRST"];
  const head = ["SEGMENT", "STATE", ...counts, "INDEXED"];
  print(formatTable({ head, right: ["SEGMENT", ...counts], rows: log.segments.map(tableRow) }));
  print("");
  const { keys, keyAndRowBytes, segments, bytes, liveShare } = log.totals;
  print(`totals     ${formatCount(keys, "key")}, ${formatBytes(keyAndRowBytes)} of keys and rows`);
  const size = `${formatBytes(bytes)}, ${formatPercent(liveShare)} of it live`;
  print(`           ${formatCount(segments, "segment")}, ${size}`);
  printFindings(log);
}

function tableRow(segment: SegmentDocument): readonly string[] {
  const { number, state, bytes, liveBytes, records, keys, damagedKeys, first, isIndexed } = segment;
  return [
    String(number),
    state,
    formatBytes(bytes),
    formatPercent(liveBytes / bytes),
    records === null ? "-" : String(records),
    String(keys),
    damagedKeys === 0 ? "0" : colorize("red", String(damagedKeys)),
    String(first),
    isIndexed ? "yes" : "no",
  ];
}

function printFindings({ findings, totals, loss, check }: LogEngineDocument): void {
  const lines: string[] = [];
  if (findings.tornBytes > 0) {
    const torn = `${findings.tornBytes} bytes of an incomplete write left by a crash`;
    lines.push(`${torn}: the next start truncates them`);
  }
  if (totals.damagedKeys > 0) {
    lines.push(
      colorize(
        "red",
        `damaged: the rows of ${formatCount(totals.damagedKeys, "key")} cannot be read`,
      ),
    );
    lines.push("to fix such a key, overwrite it or let another replica repair it");
  }
  if (loss !== null) {
    const position = `before byte ${loss.offset} of segment ${loss.segment}`;
    lines.push(colorize("red", `lost: records with unknown keys, ${position}`), LOSS_EXPLANATION);
    lines.push("see --accept-losses");
  }
  if (check === null) {
    if (lines.length === 0) lines.push("no problems that affect startup");
    lines.push("indexed segments were not read: use --check to read every record");
  } else {
    const { records, bytes, damagedRows, corruptRegions } = check;
    lines.push(`every record was read: ${formatCount(records, "record")}, ${formatBytes(bytes)}`);
    lines.push(`${damagedRows} damaged rows that startup does not detect`);
    if (corruptRegions > 0) lines.push(`${corruptRegions} corrupt regions without a valid record`);
  }
  lines.forEach((line, at) => print(`${(at === 0 ? "findings" : "").padEnd(11)}${line}`));
}

const LOSS_EXPLANATION: string = "earlier records may be stale, so their keys read as damaged";

function printKeys(keys: readonly KeyDocument[], total: number): void {
  print("");
  const head = ["PARTITION", "KEY", "ROW", "SEGMENT", "STATE"];
  const rows = keys.map(({ partition, bucket, key, encoding, rowBytes, segment, state }) => [
    String(partition),
    `${bucket}/${encoding === "utf8" ? JSON.stringify(key) : `base64 ${key}`}`,
    rowBytes === null ? "-" : formatBytes(rowBytes),
    String(segment),
    state === "good" ? state : colorize("red", state),
  ]);
  print(formatTable({ head, right: ["PARTITION", "ROW", "SEGMENT"], rows }));
  if (keys.length < total) print(`… and ${total - keys.length} more: raise --limit to list them`);
}

function formatPercent(share: number): string {
  return `${(share * 100).toFixed(1)} %`;
}
