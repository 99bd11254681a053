/** For a name that is no setting: which one somebody may have meant. */
import { settingPath, type Setting } from "./setting.ts";
import { SETTINGS } from "./table.ts";

/** `cluster`, `requestTimeout` and `dir` are settings as well, somewhere else or almost. */
export function suggestSetting(
  name: string,
  wordFor: (setting: Setting) => string = (setting) => setting.name,
): string {
  const plain = (text: string): string => text.toLowerCase().replace(/[^a-z0-9]/g, "");
  const last = plain(name.slice(name.lastIndexOf(".") + 1));
  const meant = SETTINGS.filter((setting) => {
    const words = [settingPath(setting)[1], setting.flag?.split(" ")[0] ?? ""].map(plain);
    return last !== "" && words.some((word) => word !== "" && isAlmost(word, last));
  }).map(wordFor);
  if (meant.length > 0) return `did you mean ${meant.slice(0, 3).join(" or ")}?`;
  return "gramme config explain lists all there are";
}

function isAlmost(word: string, input: string): boolean {
  const isLong = Math.min(word.length, input.length) > 2;
  return word === input || (isLong && (word.startsWith(input) || input.startsWith(word)));
}
