/**
 * What a file of settings may say, as JSON Schema: editors complete names by it, explain them, and
 * mark what the node would refuse.
 */
import type { SettingJsonSchema } from "./kind.ts";
import { isForOneStart, settingPath, type Setting, formatDefault } from "./setting.ts";
import { SETTINGS } from "./table.ts";

export function settingsSchema(): SettingJsonSchema {
  const sections = new Map<string, Record<string, SettingJsonSchema>>([["", {}]]);
  for (const setting of SETTINGS) {
    if (isForOneStart(setting)) continue;
    const [section, field] = settingPath(setting);
    if (!sections.has(section)) sections.set(section, {});
    sections.get(section)![field] = schemaOf(setting);
  }
  const [top = {}, ...inner] = [...sections.values()];
  const names = [...sections.keys()].slice(1);
  const below = names.map((name, index) => [name, objectOf(inner[index]!)] as const);
  return {
    $schema: "http://json-schema.org/draft-07/schema#",
    title: "Settings of a Gramme node",
    ...objectOf({ ...top, ...Object.fromEntries(below) }),
  };
}

function objectOf(properties: Readonly<Record<string, SettingJsonSchema>>): SettingJsonSchema {
  return { type: "object", additionalProperties: false, properties };
}

function schemaOf(setting: Setting): SettingJsonSchema {
  const { about, isAlike, kind, usual } = setting;
  const sentences = [
    `${about[0]!.toUpperCase()}${about.slice(1)}.`,
    `Usual: ${formatDefault(setting)}.`,
    ...(isAlike ? ["The same on all nodes."] : []),
  ];
  return {
    description: sentences.join(" "),
    ...(usual !== undefined && { default: usual }),
    ...kind.schema,
  };
}
