/**
 * Writes out the types of settings in a declaration file. The source infers such a type from its
 * schema, as in `type ServerLimits = ValuesOf<typeof LIMITS>`. The published file has an interface
 * instead, with the description and the default of each setting as its comment. Editors can then
 * show them, and the compiler of an application need not load the types of valibot.
 */
import * as node from "#src/server/config/node-settings.ts";
import * as overlay from "#src/server/config/overlay-settings.ts";
import * as replication from "#src/server/config/replication-settings.ts";
import * as limits from "#src/server/config/server-limits.ts";
import { describeSetting, listSettings } from "#src/server/config/setting.ts";
import type { SettingSchema } from "#src/server/config/value-schemas.ts";

const EXPORTS: Readonly<Record<string, unknown>> = {
  ...node,
  ...overlay,
  ...replication,
  ...limits,
};
const INFERRED_TYPE = /^export type (\w+) = ValuesOf<typeof (\w+)>;$/gm;
const MEMBER = /^ {4}readonly (\w+)\??:/gm;

export function withSettingInterfaces(code: string): string {
  return code.replace(INFERRED_TYPE, (_, type: string, constant: string) => {
    const declaration = `^export declare const ${constant}: [^<]+<(\\{\\n[^]*?^\\})>;$`;
    const body = new RegExp(declaration, "m").exec(code)?.[1];
    if (body === undefined || !(constant in EXPORTS)) {
      throw new Error(`${type} is published, so setting-interfaces.ts must import ${constant}`);
    }
    const settings = listSettings(EXPORTS[constant] as SettingSchema<unknown>);
    const documented = body.replace(MEMBER, (member, field: string) => {
      const setting = settings.find(({ name }) => name === field);
      return setting === undefined ? member : `    /** ${describeSetting(setting)} */\n${member}`;
    });
    return `export interface ${type} ${documented}`;
  });
}
