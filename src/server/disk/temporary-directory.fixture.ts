/** A test helper that creates a temporary directory and deletes it after the test. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";

export function temporaryDirectory(context: TestContext): string {
  const path = fs.mkdtempSync(join(tmpdir(), "gramme-disk-"));
  const remove = (): void => fs.rmSync(path, { recursive: true, force: true });
  context.after(() => {
    try {
      remove();
    } catch {
      // Windows cannot delete a locked file, which a later hook may release.
      process.once("exit", remove);
    }
  });
  return path;
}
