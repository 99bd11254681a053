/**
 * The rows for settings that live together: `config.…`, `limits.…`, `storage.…`. Their defaults
 * and bounds stand with the code that holds to them: only what to say of them is added here.
 */
import { duration, type SettingKind, share, size, whole } from "./kind.ts";
import type { Setting } from "./setting.ts";

export type SettingInfo = Omit<Setting, "name" | "kind" | "usual"> & {
  readonly kind?: SettingKind;
};

interface Bound {
  readonly min: number;
  readonly max: number;
  readonly isRatio?: boolean;
}

interface Section {
  readonly usual: Readonly<Record<string, string | number | boolean>>;
  readonly bounds: Readonly<Record<string, Bound>>;
}

export function defineSection(
  section: string,
  definitions: Readonly<Record<string, SettingInfo>>,
  { usual, bounds }: Section,
): readonly Setting[] {
  return Object.entries(definitions).map(([field, words]) => {
    const name = `${section}.${field}`;
    const kind = words.kind ?? kindOf(field, bounds[field]!);
    return { name, variable: variableOf(name), usual: usual[field]!, ...words, kind };
  });
}

/** `config.requestTimeoutMs` is GRAMME_CONFIG_REQUEST_TIMEOUT_MS. */
function variableOf(name: string): string {
  return `GRAMME_${name.replace(".", "_").replace(/[A-Z]/g, "_$&").toUpperCase()}`;
}

/** Every number has its unit in its name. */
function kindOf(field: string, bound: Bound): SettingKind {
  if (bound.isRatio) return share(bound);
  if (/Ms(Min|Max)?$/.test(field)) return duration(bound);
  return /Bytes/.test(field) ? size(bound) : whole(bound);
}
