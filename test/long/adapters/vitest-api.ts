/**
 * The part of the Vitest API that `@keyv/test-suite` calls, on top of `node:test`. A matcher that
 * is missing here fails its test with a TypeError.
 */
import assert from "node:assert/strict";
import { afterEach, beforeEach, it } from "node:test";

function createContext(): { readonly expect: unknown; readonly verify: () => void } {
  let count = 0;
  let expectedCount: number | undefined = undefined;
  const expect = (actual: unknown): object => {
    count++;
    return {
      toBe: (expected: unknown) => assert.equal(actual, expected),
      toEqual: (expected: unknown) => assert.deepEqual(actual, expected),
      toBeTruthy: () => assert.ok(actual),
      toBeFalsy: () => assert.ok(!actual),
      toBeNull: () => assert.equal(actual, null),
      toBeUndefined: () => assert.equal(actual, undefined),
      toBeDefined: () => assert.notEqual(actual, undefined),
    };
  };
  expect.assertions = (expected: number): void => void (expectedCount = expected);
  return { expect, verify: () => assert.equal(count, expectedCount ?? count) };
}

/** `expectedFailures` has the tests that must fail, by name, each with the reason. */
export function vitestApi(expectedFailures: Readonly<Record<string, string>>): object {
  return {
    beforeEach,
    afterEach,
    it: (name: string, body: (context: object) => unknown): void => {
      void it(name, { expectFailure: expectedFailures[name] }, async () => {
        const context = createContext();
        await body(context);
        context.verify();
      });
    },
  };
}
