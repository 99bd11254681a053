/** Runs the engine acceptance tests on the `rocksdb` engine. */
import { acceptEngine } from "./engine-acceptance.ts";

acceptEngine("rocksdb");
