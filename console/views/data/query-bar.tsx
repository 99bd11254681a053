/** Selects keys by a prefix, or by the values of an index. */
import type { BucketSettings } from "#src/core/model/buckets/catalogue.ts";
import { Button } from "../../components/button.tsx";
import { isTupleName } from "./bytes.ts";
import { useDataRoute } from "./data-route.ts";
import { isOrdered } from "./requests.ts";

const EVERYTHING = { index: "", prefix: "", start: "", end: "", reverse: "" };

export function QueryBar({ indexes }: Required<Pick<BucketSettings, "indexes">>) {
  const { query, go } = useDataRoute();
  const { index, prefix, start, end, reverse } = query;
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const typed = (name: string) => (form.get(name) as string | null) ?? "";
    const next = { ...query, prefix: index === "" ? typed("prefix") : arrayOf(typed("prefix")) };
    if (!isOrdered(next)) return go({ ...EVERYTHING, prefix: next.prefix });
    go({ prefix: next.prefix, start: arrayOf(typed("start")), end: arrayOf(typed("end")) });
  };
  const input = (name: string, label: string, value: string, placeholder = label) => (
    <input
      class="mono"
      aria-label={label}
      defaultValue={value}
      spellcheck={false}
      {...{ name, placeholder }}
    />
  );
  const paths = indexes[index]?.paths.join(", ");
  return (
    <form class="data-query" role="search" onSubmit={submit}>
      <select
        aria-label="Query by"
        value={index}
        onChange={(event) => go({ ...EVERYTHING, index: event.currentTarget.value })}
      >
        <option value="">Key</option>
        {Object.keys(indexes).map((name) => (
          <option key={name} value={name}>
            Index {name}
          </option>
        ))}
      </select>
      {input("prefix", "Prefix", prefix, paths ?? 'Prefix, such as user: or ["ada"]')}
      {isOrdered(query) && (
        <>
          {input("start", "From", start)}
          {input("end", "Before", end)}
          <Button
            aria-pressed={reverse !== ""}
            onClick={() => go({ reverse: reverse ? "" : "true" })}
          >
            Descending
          </Button>
        </>
      )}
      <Button type="submit">Search</Button>
    </form>
  );
}

/** Completes `open, 17` to `["open",17]`. Text in quotes is always a string. */
function arrayOf(typed: string): string {
  const text = typed.trim();
  if (text === "" || isTupleName(text)) return text;
  const parts = text.match(/\s*"(?:[^"\\]|\\.)*"\s*|[^,]+/g) ?? [];
  const isLiteral = /^(".*"|true|false|null|-?(0|[1-9]\d*)(\.\d+)?)$/;
  const literals = parts.map((part) => part.trim());
  return `[${literals.map((part) => (isLiteral.test(part) ? part : JSON.stringify(part))).join()}]`;
}
