/** The JSON Schema of the configuration file, which editors use for completion and validation. */
import { type JsonSchema, toJsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import { SETTINGS } from "./process-settings.ts";
import { describeSetting, type Setting } from "./setting.ts";

export function settingsJsonSchema(all: readonly Setting[] = SETTINGS): JsonSchema {
  const settings = all.filter((setting) => !setting.isFlagOnly);
  const entriesOf = (name: string): v.ObjectEntries =>
    Object.fromEntries(settings.filter(({ section }) => section === name).map(toEntry));
  const entries = entriesOf("");
  for (const { section } of settings) {
    if (section !== "") entries[section] ??= v.optional(v.strictObject(entriesOf(section)));
  }
  const file = v.pipe(v.strictObject(entries), v.title("Settings of a Gramme node"));
  // JSON Schema cannot express custom checks. The node still applies them when it reads the file.
  return toJsonSchema(file, { typeMode: "input", ignoreActions: ["check", "metadata"] });
}

/** Every key is optional in a file, because a flag or a variable can supply it. */
function toEntry(setting: Setting): [string, v.GenericSchema] {
  const schema = v.pipe(setting.schema, v.description(describeSetting(setting)));
  return [setting.field, v.optional(schema, setting.default)];
}
