/** Runs the engine acceptance tests on the `level` engine. */
import { acceptEngine } from "./engine-acceptance.ts";

acceptEngine("level");
