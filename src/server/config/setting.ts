/**
 * How settings are declared, listed and validated.
 *
 * A section is a valibot object schema, and each of its entries declares one setting:
 *
 *     drainMs: setting(duration(0, 10 * MINUTE), 5_000, "Time to wait for open requests")
 *
 * Validation, defaults, flags, environment variables, the JSON Schema of the configuration file,
 * the tables in docs/reference/configuration.md and the types all derive from these declarations.
 * The build adds the descriptions to the published types (see `scripts/setting-interfaces.ts`).
 */
import * as v from "valibot";
import type { NodeConfig } from "../../core/protocol/config.ts";
import { formatQuantity } from "./quantity.ts";
import { SettingsError } from "./settings-error.ts";
import type { SettingSchema, ValueMetadata } from "./value-schemas.ts";

type HelpHeading =
  | "Node"
  | "Membership"
  | "Storage"
  | "Security"
  | "Cluster-wide settings"
  | "Gateways"
  | "Logging and shutdown";

export type SettingDetails = {
  /** For example `--listen <host:port>`. A setting without a flag is set with `--set`. */
  readonly flag?: string;
  /** The heading under which `--help` lists the flag. */
  readonly help?: HelpHeading;
  /** The heading of a rare flag, which only `--help-all` lists. */
  readonly helpAll?: HelpHeading;
  /** Describes a default that is not a fixed value. */
  readonly defaultText?: string;
  /** All nodes of a cluster should have the same value. */
  readonly isClusterWide?: boolean;
  /** The setting applies to one start and would be harmful at the next, so only a flag sets it. */
  readonly isFlagOnly?: boolean;
  /** A running node applies a new value on SIGHUP. The code must then read it on each use. */
  readonly isReloadable?: boolean;
  /** How to change the value, if restarting the node with a new one is not enough. */
  readonly howToChange?: string;
  /** The field of the core's `NodeConfig` that receives the value. */
  readonly configField?: keyof NodeConfig;
};

export interface Setting extends ValueMetadata, SettingDetails {
  /** The full key, for example `request.timeoutMs`. */
  readonly name: string;
  /** The part of the name before the dot, or "" for a top-level setting. */
  readonly section: string;
  readonly field: string;
  readonly description: string;
  readonly schema: SettingSchema<unknown>;
  readonly default: unknown;
  readonly variable: string | undefined;
}

export type SettingEntries<Values> = {
  readonly [Key in keyof Values]-?: SettingSchema<Values[Key]>;
};

/** The type of a section's validated values. */
export type ValuesOf<Section extends SettingSchema<unknown>> = v.InferOutput<Section>;

/** A setting that has no default is absent unless it is set. */
type WithOptional<Values, Absent extends keyof Values = KeysWithoutDefault<Values>> = Flat<
  Omit<Values, Absent> & { [Key in Absent]?: Exclude<Values[Key], undefined> }
>;
type KeysWithoutDefault<Values> = {
  [Key in keyof Values]-?: undefined extends Values[Key] ? Key : never;
}[keyof Values];
/** Makes the compiler write the members into a declaration file, instead of the aliases above. */
type Flat<Values> = { readonly [Key in keyof Values]: Values[Key] } & {};

export const RELOADABLE: SettingDetails = { isReloadable: true };

export const UNKNOWN_SETTING = "there is no such setting";
export const MISSING_SETTING = "is required";

/** Declares an optional setting. Pass `undefined` if it has no default. */
export function setting<Value, Default extends Value | undefined>(
  type: SettingSchema<Value>,
  defaultValue: Default,
  description: string,
  details?: SettingDetails,
): SettingSchema<Value | Default> {
  const schema = v.optional(required(type, description, details), defaultValue);
  return schema as SettingSchema<Value | Default>;
}

export function required<Value>(
  type: SettingSchema<Value>,
  description: string,
  details?: SettingDetails,
): SettingSchema<Value> {
  return v.pipe(type, v.metadata({ description, ...details }));
}

/** Rejects unknown keys, because a misspelled setting would otherwise be ignored silently. */
export function section<Values>(
  entries: SettingEntries<Values>,
): SettingSchema<WithOptional<Values>> {
  const schema = v.strictObject(entries as v.ObjectEntries, ({ expected }) => {
    if (expected === "Object") return "must be an object of settings";
    return expected === "never" ? UNKNOWN_SETTING : MISSING_SETTING;
  });
  return schema as SettingSchema<unknown> as SettingSchema<WithOptional<Values>>;
}

/** Returns the settings of a section and of its subsections, in the order of declaration. */
export function listSettings(schema: SettingSchema<unknown>, sectionName = ""): readonly Setting[] {
  const { entries = {} } = schema as { entries?: Record<string, SettingSchema<unknown>> };
  return Object.entries(entries).flatMap(([field, entry]) => {
    const inner = v.isOfType("optional", entry)
      ? (entry as v.OptionalSchema<SettingSchema<unknown>, undefined>).wrapped
      : entry;
    if ("entries" in inner) return listSettings(inner, field);
    const metadata = v.getMetadata(inner) as ValueMetadata &
      SettingDetails & { description: string };
    const name = sectionName === "" ? field : `${sectionName}.${field}`;
    const variable = metadata.isFlagOnly ? undefined : variableFor(flagName(metadata) ?? name);
    const defaultValue: unknown = v.getDefault(entry);
    return {
      ...metadata,
      name,
      section: sectionName,
      field,
      schema: inner,
      default: defaultValue,
      variable,
    };
  });
}

/**
 * Returns the value with its defaults filled in. Throws a SettingsError for the first problem.
 * `known` has the settings to suggest for an unknown key, by default those of the schema.
 */
export function validate<Value>(
  schema: SettingSchema<Value>,
  input: unknown,
  key = "",
  known?: readonly Setting[],
): Value {
  const result = v.safeParse(schema, input, { abortEarly: true });
  if (result.success) return result.output;
  const [outer] = result.issues;
  // A union reports the problems of its options as nested issues. One with a path is more precise.
  const nested = outer.issues?.find((issue) => issue.path !== undefined);
  const path = [...(outer.path ?? []), ...(nested?.path ?? [])];
  const steps = path.map((step) =>
    typeof step.key === "number" ? `[${step.key}]` : `.${String(step.key)}`,
  );
  const field = `${key}${steps.join("")}`.replace(/^\./, "");
  const { message } = nested ?? outer;
  if (message === UNKNOWN_SETTING) {
    // The value is not shown, because it may be a secret under a wrong key.
    throw new SettingsError(
      field,
      undefined,
      message,
      suggestSetting(field, known ?? listSettings(schema, key)),
    );
  }
  const value = path.length === 0 ? input : path.at(-1)!.value;
  const remedy = "see docs/reference/configuration.md";
  throw new SettingsError(field, field === "secret" ? undefined : value, message, remedy);
}

/** Returns the remedy for an unknown name: up to three settings with a similar key or flag. */
export function suggestSetting(
  name: string,
  settings: readonly Setting[],
  format: (candidate: Setting) => string = (candidate) => candidate.name,
): string {
  const normalize = (word: string): string => word.toLowerCase().replace(/[^a-z0-9]/g, "");
  const input = normalize(name.slice(name.lastIndexOf(".") + 1));
  const isSimilar = (word: string): boolean =>
    Math.min(word.length, input.length) > 2
      ? word.startsWith(input) || input.startsWith(word)
      : word === input && input !== "";
  const isSimilarToFullName = (each: Setting): boolean =>
    each.section !== "" && input.length > each.section.length && isSimilar(normalize(each.name));
  const similar = settings.filter(
    (each) =>
      [each.field, flagName(each) ?? ""].map(normalize).some(isSimilar) ||
      isSimilarToFullName(each),
  );
  if (similar.length === 0) {
    return "run gramme config explain to list all settings";
  }
  return `did you mean ${similar.slice(0, 3).map(format).join(" or ")}?`;
}

/** Returns `--listen` for the flag `--listen <host:port>`. */
export function flagName({ flag }: SettingDetails): string | undefined {
  return flag?.split(" ")[0];
}

export function formatSettingValue({ units }: Setting, value: unknown): string {
  if (units !== undefined && typeof value === "number") return formatQuantity(value, units);
  return Array.isArray(value) ? value.join(", ") : String(value);
}

/** Returns what an operator must do so that a running node uses a new value. */
export function howToApply({ howToChange, isReloadable }: SettingDetails): string {
  if (isReloadable) return "edit the configuration file, and send SIGHUP to the node";
  return howToChange ?? "restart the node with the new value";
}

/** Returns undefined if the setting has no default. */
export function formatDefault(declared: Setting): string | undefined {
  if (declared.default === undefined) return declared.defaultText;
  return formatSettingValue(declared, declared.default);
}

/** Returns the text that an editor shows for a setting. */
export function describeSetting(declared: Setting): string {
  const advice = declared.isClusterWide ? " Use the same value on all nodes." : "";
  return `${declared.description}. Default: ${formatDefault(declared) ?? "none"}.${advice}`;
}

/** `--data-dir` becomes GRAMME_DATA_DIR, and `hints.windowMs` becomes GRAMME_HINTS_WINDOW_MS. */
function variableFor(name: string): string {
  const words = name.replace(/^--/, "").replace(/[A-Z]/g, "_$&").replace(/[.-]/g, "_");
  return `GRAMME_${words.toUpperCase()}`;
}
