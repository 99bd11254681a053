/**
 * Bugs are planted from outside: the product has no hooks for its tests, so a method of a class is
 * replaced for the length of one run and put back afterwards.
 */
import { assert } from "../../core/base/assert.ts";

/** Puts everything back. */
export type Undo = () => void;

/** Replaces a method by one that is made of it; the method is called with `this` as ever. */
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
  assert(before !== undefined, "there is no {} to replace", String(name));
  Object.defineProperty(target, name, wrap(before));
  return () => Object.defineProperty(target, name, before);
}
