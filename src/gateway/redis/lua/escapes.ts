/** Translates the string escapes of Lua 5.1 in a source text. */
import { nextSlice } from "../../../net/time-slice.ts";
import type { Task } from "../tasks/task.ts";

/** Lua 5.1 reads an unknown escape such as "\-" as the character itself. Lua 5.4 rejects it. */
const UNKNOWN_ESCAPE = /\\[^abfnrtv\\"'\d\r\n]/;
const IN_CODE = /(?:--)?\[(=*)\[|--.*|["']/g;
const IN_STRING = /\\[^]|["']/g;

/** Removes the backslash of each unknown escape in the quoted strings of a source text. */
export function* withoutUnknownEscapes(source: string, mustPause: () => boolean): Task<string> {
  if (!UNKNOWN_ESCAPE.test(source)) return source;
  let [result, copied, at, quote] = ["", 0, 0, ""];
  for (;;) {
    if (mustPause()) yield nextSlice();
    const pattern = quote === "" ? IN_CODE : IN_STRING;
    pattern.lastIndex = at;
    const [token, level] = pattern.exec(source) ?? [];
    if (token === undefined) return result + source.slice(copied);
    at = pattern.lastIndex;
    if (level !== undefined) at = source.indexOf(`]${level}]`, at) + 1 || source.length;
    else if (token === quote) quote = "";
    else if (quote === "") quote = token.length === 1 ? token : "";
    else if (UNKNOWN_ESCAPE.test(token)) {
      result += source.slice(copied, at - 2);
      copied = at - 1;
    }
  }
}
