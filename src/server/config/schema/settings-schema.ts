/**
 * What a file of settings may say, as JSON Schema: editors complete names by it, explain them, and
 * mark what the node would refuse.
 */
import type { JsonSchema } from "./kind.ts";
import { isForOneStart, placeOf, type Setting, showUsual } from "./setting.ts";
import { SETTINGS } from "./table.ts";

export function settingsSchema(): JsonSchema {
  const rooms = new Map<string, Record<string, JsonSchema>>([["", {}]]);
  for (const setting of SETTINGS) {
    if (isForOneStart(setting)) continue;
    const [room, field] = placeOf(setting);
    if (!rooms.has(room)) rooms.set(room, {});
    rooms.get(room)![field] = schemaOf(setting);
  }
  const [top = {}, ...inner] = [...rooms.values()];
  const names = [...rooms.keys()].slice(1);
  const below = names.map((name, index) => [name, objectOf(inner[index]!)] as const);
  return {
    $schema: "http://json-schema.org/draft-07/schema#",
    title: "Settings of a Gramme node",
    ...objectOf({ ...top, ...Object.fromEntries(below) }),
  };
}

function objectOf(properties: Readonly<Record<string, JsonSchema>>): JsonSchema {
  return { type: "object", additionalProperties: false, properties };
}

function schemaOf(setting: Setting): JsonSchema {
  const { about, isAlike, kind, usual } = setting;
  const sentences = [
    `${about[0]!.toUpperCase()}${about.slice(1)}.`,
    `Usual: ${showUsual(setting)}.`,
    ...(isAlike ? ["The same on all nodes."] : []),
  ];
  return {
    description: sentences.join(" "),
    ...(usual !== undefined && { default: usual }),
    ...kind.schema,
  };
}
