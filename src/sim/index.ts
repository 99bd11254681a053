/**
 * The pure part of `gramme/sim`. It simulates whole clusters in one thread, in virtual time.
 *
 *     const sim = new Simulation({ seed: 7 });     script one scenario
 *     runSeed(7)                                   run and check a random scenario with faults
 *     for (const result of sweep(1, 200)) …        run many seeds
 *     for (const step of shrink(7)) …              minimize a failing run
 */
export { Simulation } from "./cluster/simulation.ts";
export type { NodeException } from "./cluster/simulation.ts";
export type { SimulationOptions, SimulationSettings } from "./cluster/settings.ts";
export type { Client } from "./cluster/client.ts";
export type { ClientOperation } from "./cluster/client-operation.ts";
export type { OperationOptions } from "./cluster/clients.ts";
export type { NodeHandle } from "./cluster/node-handle.ts";
export type { Direction, Network, NetworkOptions, Partition } from "./cluster/network.ts";
export type { SimulatedConnectionOptions } from "./cluster/connections.ts";
export type { DiskOptions } from "./storage/simulated-engine.ts";
export type { HistoryEntry, OperationStatus, RequestAttempt } from "./cluster/history.ts";
export type { Observer } from "./cluster/observer.ts";
export type { RestartKind } from "./storage/model-identity.ts";
export type { Checker, CheckerFactory, Phase, RunView } from "./cluster/checker.ts";
export { FAULT_KINDS } from "./cluster/faults.ts";
export type { FaultKind } from "./cluster/faults.ts";
export type { EventName } from "./cluster/recorder.ts";
export { ALL_CHECKERS } from "./checks/all.ts";
export { describeRun, drawRun } from "./runner/swarm.ts";
export type { RunOptions } from "./runner/swarm.ts";
export { runSeed } from "./runner/run.ts";
export type { Finding, RunHooks, RunResult, Verdict } from "./runner/run.ts";
export { REQUIRED_EVENTS, COVERAGE_SEEDS_MIN, sweep, SweepTotals } from "./runner/sweep.ts";
export type { SweepSummary } from "./runner/sweep.ts";
export { shrink } from "./runner/shrink.ts";
export type { ShrinkOptions, ShrinkStep } from "./runner/shrink.ts";
export { transcript } from "./runner/transcript.ts";
