/**
 * The `gramme/sim` entry point: the cluster simulator, and `checkApplication`, which tests
 * application code on it.
 */
export * from "../sim/index.ts";
export type { Application, ApplicationContext, ApplicationRandom } from "./application.ts";
export { ApplicationFailure, checkApplication, replayApplication } from "./check.ts";
export type { ApplicationCheckOptions, ApplicationReport } from "./check.ts";
export type { ApplicationPlan, ApplicationStep } from "./plan.ts";
