/**
 * Keeps unknown fields through a read and a later write of one value. An unknown field is a stored
 * field that the codec neither returns nor uses, such as one that a newer program has added.
 *
 *     stored     { name: "Ada", plan: "pro" }
 *     read       { name: "Ada" }                  The schema has no plan.
 *     changed    { name: "Bob" }
 *     written    { name: "Bob", plan: "pro" }
 *
 * The fields of an object are matched by their names. The elements of an array have no names, so a
 * read gives them a symbol property, which a copy by `...` retains.
 */
import { type Codec, CodecRejection, decodeWith, encodeWith } from "./codec.ts";

/** The steps of a JSON codec that has a schema or an upgrade function. */
export interface JsonSteps {
  /** Returns the stored value as it is. */
  readonly parse: (stored: Uint8Array) => unknown;
  readonly upgrade: (value: unknown) => unknown;
  /** The inverse of `parse`. */
  readonly write: (value: unknown) => Uint8Array;
  /** Returns a text that is equal for equal values. */
  readonly text: (value: unknown) => string;
}

/** The unknown fields of an object or an array, at any depth. */
export interface UnknownFields {
  readonly path: string;
  readonly own: Parts;
  /** Has the parts that contain unknown fields, and the other elements of such an array. */
  readonly inner: Map<unknown, UnknownFields>;
  /** The text of an array element as it was read. */
  text?: string;
}

/** The fields of an object, the entries of a map, or the elements of an array or set by index. */
type Parts = Map<unknown, unknown>;
type IsChosen = (path: string) => boolean;
type Element = { [ORIGIN]?: () => UnknownFields } | null | undefined;

export const JSON_STEPS: WeakMap<object, JsonSteps> = new WeakMap();
/** Its value is a function, so that a printed element does not show the fields. */
const ORIGIN: unique symbol = Symbol("gramme.origin");
const PROBE = "~unknown";

/** The unknown fields of the values that were read from one key, by map field or else by "". */
export class ValueReads {
  readonly unknown: Map<string, readonly UnknownFields[]> = new Map();

  decode<V>(codec: Codec<V, never>, siblings: readonly Uint8Array[], key: string, name = ""): V[] {
    const values = siblings.map((stored) => decodeWith(codec, stored, key));
    const found = siblings.flatMap((stored, at) => findUnknown(codec, stored, values[at]) ?? []);
    if (found.length > 0) this.unknown.set(name, found);
    return values;
  }

  encode<Input>(codec: Codec<unknown, Input>, value: Input, key: string, name = ""): Uint8Array {
    return this.addTo(encodeWith(codec, value, key), codec, value, key, name);
  }

  /** Adds the unknown fields to the encoding of `value`. */
  addTo(
    encoded: Uint8Array,
    codec: Codec<unknown, never>,
    value: unknown,
    key: string,
    name = "",
  ): Uint8Array {
    const found = this.unknown.get(name);
    if (found === undefined || !JSON_STEPS.has(codec)) return encoded;
    const encode = (): Uint8Array => withUnknown(codec, encoded, value, found);
    return encodeWith({ ...codec, encode }, value, key);
  }
}

/** Returns a copy without the chosen fields, and without the symbol properties of a read. */
export function without(value: unknown, isChosen: IsChosen, path = ""): unknown {
  const parts = partsOf(value);
  if (parts === undefined) return value;
  for (const [name, part] of parts) {
    const at = pathOf(path, value, name);
    if (isChosen(at)) parts.delete(name);
    else parts.set(name, without(part, isChosen, at));
  }
  return rebuilt(value, parts);
}

function findUnknown(
  codec: Codec<unknown, never>,
  stored: Uint8Array,
  value: unknown,
): UnknownFields | undefined {
  const steps = JSON_STEPS.get(codec);
  if (steps === undefined) return undefined;
  const { parse, upgrade, text } = steps;

  const find = (all: unknown, known: unknown, path: string, isChosen: IsChosen) => {
    const [parts, knownParts] = [partsOf(all), partsOf(known)];
    if (!parts || !knownParts || isList(all) !== isList(known)) return undefined;
    const found: UnknownFields = { path, own: new Map(), inner: new Map() };
    for (const [name, part] of isList(all) ? aligned(parts, knownParts) : parts) {
      const at = pathOf(path, all, name);
      const inner = find(part, knownParts.get(name), at, isChosen);
      if (inner) found.inner.set(name, inner);
      else if (!knownParts.has(name) && !isList(all) && isChosen(at)) found.own.set(name, part);
    }
    if (isEmpty(found)) return undefined;
    for (const [index, element] of isList(all) ? knownParts : []) {
      const origin = found.inner.get(index) ?? { path, own: new Map(), inner: new Map() };
      found.inner.set(index, Object.assign(origin, { text: text(element) }));
      if (partsOf(element)) Reflect.set(element as object, ORIGIN, () => origin);
    }
    return found;
  };

  const missingFrom = (all: unknown): Set<string> => {
    const paths = new Set<string>();
    find(all, value, "", (path) => !paths.add(path));
    return paths;
  };
  let whole = parse(stored);
  if (missingFrom(whole).size === 0) return undefined;
  // An upgrade function that passes on a field of any name removes the others on purpose.
  if (!isRecord(whole) || passesOnFields(upgrade, parse(stored))) whole = upgrade(whole);
  // A field whose absence changes the result is one that the codec renames or converts.
  const isUnused = harmless(codec, value, missingFrom(whole), (isChosen) =>
    without(parse(stored), isChosen),
  );
  return find(whole, value, "", isUnused);
}

/**
 * Returns the stored element for each element that was read, because a codec may filter or sort an
 * array. The primitive fields that all elements have identify them, unless the codec changes those.
 */
function aligned(stored: Parts, read: Parts): Parts {
  const all = [...stored.values(), ...read.values()];
  if (!all.every(isRecord)) return stored;
  const names = Object.keys(all[0] ?? {}).filter((name) => {
    return all.every((each) => name in each && Object(each[name]) !== each[name]);
  });
  const idOf = (each: unknown): string => names.map((name) => (each as never)[name]).join("\0");
  const byId = new Map<string, unknown[]>();
  for (const each of [...stored.values()].reverse()) {
    if (!byId.get(idOf(each))?.push(each)) byId.set(idOf(each), [each]);
  }
  const matches = [...read.values()].map((each) => byId.get(idOf(each))?.pop());
  const isChanged = stored.size === read.size && matches.includes(undefined);
  return isChanged ? stored : new Map(matches.entries());
}

function passesOnFields(upgrade: JsonSteps["upgrade"], record: unknown): boolean {
  try {
    return PROBE in (upgrade({ ...(record as object), [PROBE]: 0 }) as object);
  } catch {
    return false;
  }
}

function withUnknown(
  codec: Codec<unknown, never>,
  encoded: Uint8Array,
  input: unknown,
  read: readonly UnknownFields[],
): Uint8Array {
  const { parse, write, text } = JSON_STEPS.get(codec)!;

  const add = (
    value: unknown,
    given: unknown,
    found: readonly UnknownFields[],
    isChosen: IsChosen,
  ): unknown => {
    const [parts, givenParts] = [partsOf(value), partsOf(given)];
    if (parts === undefined) return value;
    const origins = isList(value) ? originsOf(parts, givenParts, found, text) : undefined;
    for (const [name, part] of parts) {
      const inner = origins?.get(name) ?? found.flatMap((each) => each.inner.get(name) ?? []);
      parts.set(name, add(part, givenParts?.get(name), inner, isChosen));
    }
    const added: Parts = new Map();
    for (const { path, own } of origins ? [] : found) {
      for (const [name, part] of own) {
        if (parts.has(name) || !isChosen(pathOf(path, value, name))) continue;
        if (added.has(name) && text(added.get(name)) !== text(part)) {
          throw ambiguous("the siblings differ in a field", "Add the field to the schema");
        }
        added.set(name, part);
      }
    }
    return rebuilt(value, new Map([...parts, ...added]));
  };

  const build = (isChosen: IsChosen): unknown => add(parse(encoded), input, read, isChosen);
  const paths = new Set<string>();
  build((path) => !!paths.add(path));
  // The new value may give a field a meaning, for example as another member of a union.
  return write(build(harmless(codec, codec.decode(encoded), paths, build)));
}

/** Matches the elements that are written with those that were read. */
function originsOf(
  elements: Parts,
  given: Parts | undefined,
  arrays: readonly UnknownFields[],
  text: JsonSteps["text"],
): Map<unknown, UnknownFields[]> {
  const origins = new Map<unknown, UnknownFields[]>();
  for (const [index, element] of elements) {
    const input = given?.get(index) as Element;
    const origin = input?.[ORIGIN]?.();
    // A schema may have put the elements in another order.
    const isInPlace = ([name, part]: [string, unknown]): boolean =>
      Object(part) === part || part === undefined || part === partsOf(element)?.get(name);
    origins.set(index, origin && Object.entries(input!).every(isInPlace) ? [origin] : []);
  }
  const hasCopies = [...origins.values()].some((each) => each.length > 0);
  for (const { inner } of arrays) {
    const rest = new Set(inner.values());
    const unmatched = [...origins].filter(([, own]) => !own.some((each) => rest.delete(each)));
    for (const [index, own] of unmatched) {
      const wanted = own[0]?.text ?? text(elements.get(index));
      for (const origin of rest) {
        if (origin.text !== wanted) continue;
        rest.delete(origin);
        own.push(origin);
        break;
      }
    }
    const isNew = (index: unknown): boolean => origins.get(index)?.length === 0;
    const mayBeRebuilt = !hasCopies && [...origins.keys()].some(isNew);
    for (const [index, origin] of inner) {
      if (!rest.has(origin) || isEmpty(origin) || !(mayBeRebuilt || isNew(index))) continue;
      throw ambiguous(
        "it replaces an array element that has a field",
        "Copy the element, as in { ...element, count }, or add the field to the schema",
      );
    }
  }
  return origins;
}

/** Chooses the paths for which `build` returns a value that is read as `expected`. */
function harmless(
  codec: Codec<unknown, never>,
  expected: unknown,
  paths: ReadonlySet<string>,
  build: (isChosen: IsChosen) => unknown,
): IsChosen {
  const { write, text } = JSON_STEPS.get(codec)!;
  const holds = (isChosen: IsChosen): boolean => {
    try {
      return text(codec.decode(write(build(isChosen)))) === text(expected);
    } catch {
      return false;
    }
  };
  const isAny: IsChosen = (path) => paths.has(path);
  if (holds(isAny)) return isAny;
  const some = new Set([...paths].filter((path) => holds((other) => other === path)));
  // With a default such as a random ID or the time, every read differs, whatever the paths are.
  return holds(() => false) ? (path) => some.has(path) : isAny;
}

function ambiguous(problem: string, toKeep: string): CodecRejection {
  const remedy = `${toKeep}. To discard the field, remove it in the upgrade function`;
  return new CodecRejection(`${problem} that the schema does not know`, remedy);
}

function isEmpty({ own, inner }: UnknownFields): boolean {
  return own.size + inner.size === 0;
}

/** All elements of an array share one path. */
function pathOf(path: string, parent: unknown, name: unknown): string {
  return `${path}\0${isList(parent) ? "" : String(name)}`;
}

function isList(value: unknown): value is Iterable<unknown> {
  return Array.isArray(value) || value instanceof Set;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}

function partsOf(value: unknown): Parts | undefined {
  if (typeof value !== "object") return undefined;
  if (isList(value)) return new Map([...value].entries());
  if (value instanceof Map) return new Map(value);
  return isRecord(value) ? new Map(Object.entries(value)) : undefined;
}

function rebuilt(like: unknown, parts: Parts): unknown {
  if (like instanceof Map) return parts;
  if (like instanceof Set) return new Set(parts.values());
  if (Array.isArray(like)) return [...parts.values()];
  return Object.setPrototypeOf(Object.fromEntries(parts), Object.getPrototypeOf(like) as object);
}
