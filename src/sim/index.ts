/**
 * The pure part of `gramme/sim`. It simulates whole clusters in one thread, in virtual time.
 */
export { Simulation } from "./cluster/simulation.ts";
export type { NodeException } from "./cluster/simulation.ts";
export type { SimulatedBucket, SimulationOptions, SimulationSettings } from "./cluster/settings.ts";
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
