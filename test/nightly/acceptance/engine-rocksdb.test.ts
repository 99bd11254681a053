/** Runs the engine acceptance tests on the `rocksdb` engine. */
import { test } from "node:test";
import { enginePackage } from "../../support/programs.ts";
import { acceptEngine } from "../../long/acceptance/engine-acceptance.ts";

const { skip } = enginePackage("rocksdb");

if (skip === false) acceptEngine("rocksdb");
else test("engine rocksdb: passes the acceptance tests", { skip });
