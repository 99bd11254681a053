/** Runs the engine acceptance tests on the `lmdb` engine. */
import { acceptEngine } from "./engine-acceptance.ts";

acceptEngine("lmdb");
