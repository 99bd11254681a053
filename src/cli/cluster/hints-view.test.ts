import assert from "node:assert/strict";
import { test } from "node:test";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { formatTarget } from "./hints-view.ts";

test("hints: a target is shown by name, unless that name selects another target", () => {
  const layout = { nodeNamed: () => ({ id: nodeId("db-3~3") }) } as unknown as Layout;
  const shown = (...ids: string[]): readonly string[] => {
    const backlogs = ids.map((id) => ({ target: nodeId(id) }));
    return backlogs.map(({ target }) => formatTarget({ layout, backlogs }, target));
  };
  assert.deepEqual(shown("db-3~2", "db-3~3"), ["db-3~2", "db-3"]);
  assert.deepEqual(shown("db-3", "db-3~3"), ["db-3", "db-3~3"]);
});
