/**
 * Injects bugs by temporarily replacing methods on class prototypes, so that production code needs
 * no test hooks.
 */
import { assert } from "#src/core/base/assert.ts";

/** Restores the original behavior. */
export type Undo = () => void;

/** Replaces a method with `wrap(original)`. The replacement is called with the usual `this`. */
export function patchMethod<Target extends object, Name extends keyof Target>(
  target: Target,
  name: Name,
  wrap: (original: Target[Name]) => Target[Name],
): Undo {
  return redefine(target, name, (before) => ({ ...before, value: wrap(target[name]) }));
}

/** Replaces a getter. */
export function patchGetter<Target extends object, Name extends keyof Target>(
  target: Target,
  name: Name,
  get: (this: Target) => Target[Name],
): Undo {
  return redefine(target, name, (before) => ({ ...before, get }));
}

export function undoAll(undos: readonly Undo[]): Undo {
  return () => {
    for (const undo of undos.toReversed()) undo();
  };
}

function redefine(
  target: object,
  name: PropertyKey,
  wrap: (before: PropertyDescriptor) => PropertyDescriptor,
): Undo {
  const before = Object.getOwnPropertyDescriptor(target, name);
  assert(before !== undefined, "cannot patch {}: no such own property", String(name));
  Object.defineProperty(target, name, wrap(before));
  return () => Object.defineProperty(target, name, before);
}
