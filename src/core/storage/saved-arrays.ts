/**
 * The interface by which the parts of the log engine's index save and load themselves.
 *
 * A `save` method yields typed arrays, whose bytes are stored. The matching `load` method yields
 * arrays of the same lengths in the same order, and finds each one filled when it is resumed. It is
 * never resumed with bytes that failed their checksum, so it need not validate them.
 *
 * A change to what these methods yield, or to its meaning, needs a new `SAVED_INDEX_VERSION`.
 */

/** A yielded number is the cost in bytes of other work. */
export type SavedArrays<Result = void> = Generator<ArrayBufferView | number, Result, unknown>;

export function saveNumbers(...numbers: readonly number[]): Float64Array {
  return new Float64Array(numbers);
}

/** Loads one number for each name. */
export function* loadNumbers<Name extends string>(
  ...names: readonly Name[]
): SavedArrays<Record<Name, number>> {
  const numbers = new Float64Array(names.length);
  yield numbers;
  const loaded = {} as Record<Name, number>;
  for (const [at, name] of names.entries()) {
    const number = numbers[at]!;
    // V8 boxes a field in all objects of a class once one of them has held a floating-point number.
    loaded[name] = (number | 0) === number ? number | 0 : number;
  }
  return loaded;
}

/** Saves an array whose length the loader does not know. */
export function* saveArray(array: ArrayBufferView & { readonly length: number }): SavedArrays {
  yield saveNumbers(array.length);
  yield array;
}

export function* loadArray<Array extends ArrayBufferView>(
  type: new (length: number) => Array,
): SavedArrays<Array> {
  const array = new type((yield* loadNumbers("length")).length);
  yield array;
  return array;
}
