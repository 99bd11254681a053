/** The CLI of the control. Its nodes run a resent write again, without a search for its reply. */
import assert from "node:assert/strict";
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";

assert.ok("isFirstOfCall" in LinearizableOperation.prototype);
LinearizableOperation.prototype.isFirstOfCall = () => true;
await import("#src/cli/main.ts");
