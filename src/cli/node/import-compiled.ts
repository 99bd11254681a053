/**
 * V8 compiles each function at its first call. A node that restarts under load would do so for
 * thousands of them while requests wait, so it compiles the request path before it joins.
 */
import { setFlagsFromString } from "node:v8";

/** Compiles all functions of the modules that `load` is the first to import. */
export async function importCompiled(load: () => Promise<unknown>): Promise<void> {
  setFlagsFromString("--no-lazy");
  try {
    await load();
  } finally {
    setFlagsFromString("--lazy");
  }
}
