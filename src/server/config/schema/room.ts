/**
 * The rows for settings that live together: `config.…`, `limits.…`, `storage.…`. Their defaults
 * and bounds stand with the code that holds to them: only what to say of them is added here.
 */
import { duration, type Kind, share, size, whole } from "./kind.ts";
import type { Setting } from "./setting.ts";

export type Told = Omit<Setting, "name" | "kind" | "usual"> & { readonly kind?: Kind };

interface Bound {
  readonly min: number;
  readonly max: number;
  readonly isShare?: boolean;
}

interface Room {
  readonly usual: Readonly<Record<string, string | number | boolean>>;
  readonly bounds: Readonly<Record<string, Bound>>;
}

export function rowsOf(
  room: string,
  told: Readonly<Record<string, Told>>,
  { usual, bounds }: Room,
): readonly Setting[] {
  return Object.entries(told).map(([field, words]) => {
    const name = `${room}.${field}`;
    const kind = words.kind ?? kindOf(field, bounds[field]!);
    return { name, variable: variableOf(name), usual: usual[field]!, ...words, kind };
  });
}

/** `config.requestTimeoutMs` is GRAMME_CONFIG_REQUEST_TIMEOUT_MS. */
function variableOf(name: string): string {
  return `GRAMME_${name.replace(".", "_").replace(/[A-Z]/g, "_$&").toUpperCase()}`;
}

/** Every number has its unit in its name. */
function kindOf(field: string, bound: Bound): Kind {
  if (bound.isShare) return share(bound);
  if (/Ms(Min|Max)?$/.test(field)) return duration(bound);
  return /Bytes/.test(field) ? size(bound) : whole(bound);
}
