/** Runs the engine acceptance tests on the `rocksdb` engine. */
import { acceptEngine } from "../../long/acceptance/engine-acceptance.ts";

acceptEngine("rocksdb");
