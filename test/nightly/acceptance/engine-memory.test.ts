/** Runs the engine acceptance tests on the `memory` engine. */
import { acceptEngine } from "../../long/acceptance/engine-acceptance.ts";

acceptEngine("memory");
