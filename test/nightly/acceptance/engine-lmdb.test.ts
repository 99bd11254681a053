/** Runs the engine acceptance tests on the `lmdb` engine. */
import { acceptEngine } from "../../long/acceptance/engine-acceptance.ts";

acceptEngine("lmdb");
