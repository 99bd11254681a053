/**
 * Creates a placement strategy by name. Clients use only the names, and do not load this module.
 */
import { balancedPlacement } from "./balanced-placement.ts";
import type { PlacementStrategy } from "./placement.ts";
import type { StrategyName } from "./strategies.ts";
import { ringPlacement, xorPlacement } from "./token-placement.ts";

/** `virtualNodes` is the number of tokens per node. The `balanced` strategy uses no tokens. */
export function createStrategy(name: StrategyName, virtualNodes?: number): PlacementStrategy {
  if (name === "ring") return ringPlacement(virtualNodes);
  return name === "xor" ? xorPlacement(virtualNodes) : balancedPlacement;
}
