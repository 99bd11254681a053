/** Runs the engine acceptance tests on the `memory` engine. */
import { acceptEngine } from "./engine-acceptance.ts";

acceptEngine("memory");
