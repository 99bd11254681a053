/** Displays values and the members of collections, always as text. */
import type { ComponentChildren } from "preact";
import { useMemo } from "preact/hooks";
import type { KeyContents, PartDocument, ValueDocument } from "#src/gateway/http/key-documents.ts";
import { formatBytes, formatCount } from "../../components/format.ts";
import { Table } from "../../components/table.tsx";
import { bytesOf, escapeKey, isPlainText, storedOf, toHex } from "./bytes.ts";

interface ValueProps {
  readonly shown: ValueDocument;
  /** The result of `commonLines`. All other lines are marked. */
  readonly common?: ReadonlySet<string>;
}

interface DisplayedValue {
  readonly format: string;
  readonly lines: readonly string[];
  readonly isCut: boolean;
}

interface MembersProps {
  readonly label: string;
  readonly contents: KeyContents;
  readonly actions?: ((member: PartDocument) => ComponentChildren) | undefined;
}

const SHOWN_CHARS_MAX = 16_384;
const SHOWN_BYTES_MAX = 2_048;

export function Value({ shown, common }: ValueProps) {
  const { format, lines, isCut } = useMemo(() => displayOf(shown), [shown]);
  const differs = (line: string) => common?.has(comparable(line)) === false;
  return (
    <>
      <pre class="data-value" tabIndex={0}>
        {lines.map((line) => (differs(line) ? <mark>{`${line}\n`}</mark> : `${line}\n`))}
      </pre>
      <small class="muted">
        {format}, {formatBytes(shown.bytes)}
        {isCut && ". Only the beginning is shown."}
      </small>
    </>
  );
}

export function Members({
  label,
  contents: { type, members, memberCount },
  actions,
}: MembersProps) {
  const column = (header: string, part: keyof PartDocument) => ({
    header,
    cell: (member: PartDocument) => <code>{previewOf(member[part]!)}</code>,
  });
  const columns = [
    ...(type === "list"
      ? []
      : [column(type === "map" ? "Field" : type === "stream" ? "ID" : "Member", "name")]),
    ...(type === "set" ? [] : [column(type === "sorted-set" ? "Score" : "Value", "value")]),
    ...(actions ? [{ header: "Actions", cell: actions }] : []),
  ];
  return (
    <>
      <Table
        label={label}
        columns={columns}
        rows={members}
        rowKey={(row) => members.indexOf(row)}
      />
      <small class="muted">
        Showing {members.length} of {formatCount(memberCount)}
      </small>
    </>
  );
}

/** Returns a value as one line, which ends with an ellipsis if the document has only a part. */
export function previewOf(shown: ValueDocument): string {
  const value = storedOf(shown);
  return escapeKey(value) + (bytesOf(value).length < shown.bytes ? "…" : "");
}

/** Returns the displayed lines that all of the values have. */
export function commonLines(values: readonly ValueDocument[]): ReadonlySet<string> {
  const all = values.map((value) => new Set(displayOf(value).lines.map(comparable)));
  return new Set([...all[0]!].filter((line) => all.every((lines) => lines.has(line))));
}

function displayOf(document: ValueDocument): DisplayedValue {
  const [value, { bytes }] = [storedOf(document), document];
  const received = bytesOf(value);
  // A carriage return prevents editing as text, but not reading.
  const text =
    typeof value === "string" && isPlainText(value.replaceAll("\r\n", "")) ? value : undefined;
  if (text === undefined) {
    const shown = received.subarray(0, SHOWN_BYTES_MAX);
    return { format: "Binary", lines: toHex(shown).split("\n"), isCut: shown.length < bytes };
  }
  const isCut = received.length < bytes || text.length > SHOWN_CHARS_MAX;
  const json = isCut ? undefined : indented(text);
  const lines = (json ?? text.slice(0, SHOWN_CHARS_MAX)).split("\n");
  return { format: json === undefined ? "Text" : "JSON", lines, isCut };
}

/** Indents JSON, unless parsing would change it, as it does with very large numbers. */
export function indented(text: string): string | undefined {
  try {
    const parsed: unknown = JSON.parse(text);
    if (typeof parsed !== "object" || JSON.stringify(parsed) !== compacted(text)) return undefined;
    const json = JSON.stringify(parsed, undefined, 2);
    return json.length > text.length + 8 * SHOWN_CHARS_MAX ? undefined : json;
  } catch {
    return undefined;
  }
}

/** Removes the white space from valid JSON, and changes nothing else. */
export function compacted(json: string): string {
  return json.replace(/("[^"\\]*(?:\\.[^"\\]*)*")|\s+/g, "$1");
}

/** In indented JSON, a comma depends only on the next line. */
function comparable(line: string): string {
  return line.replace(/^( +.*),$/, "$1");
}
