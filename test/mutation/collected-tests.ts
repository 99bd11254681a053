/** Stands in for `node:test` in a child process, which runs the same test many times. */
import { mock } from "node:test";

type Body = (context: object) => unknown;

export interface CollectedTest {
  readonly title: string;
  run(): Promise<void>;
}

export { mock };

export const collected: CollectedTest[] = [];

export function test(title: string, body: Body): void {
  const run = async (): Promise<void> => {
    const cleanUps: (() => unknown)[] = [() => mock.reset()];
    try {
      await body({ mock, diagnostic() {}, after: (task: () => unknown) => cleanUps.push(task) });
    } finally {
      for (const task of cleanUps) await task();
    }
  };
  collected.push({ title, run });
}
