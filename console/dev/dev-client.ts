/** Calls the routes that only `gramme dev` serves. Its server is never behind a path prefix. */
import type { DevAction, DevLink, DevView } from "#src/cli/shared/dev-api.ts";
import { postJson } from "../api/client.ts";

export const DEV_PATH = "/v1/dev";

/** `gramme dev` marks the page that it serves. */
export function isDevCluster(): boolean {
  return document.documentElement.hasAttribute("data-dev");
}

export function perform(action: DevAction): Promise<DevView> {
  return postJson(`${DEV_PATH}/actions`, action);
}

/** Returns the prefix of the console and the API as one node serves them. */
export function throughNode(id: string): string {
  return `/nodes/${id}/`;
}

/** Returns the node that this page was opened through, if any. */
export function chosenNode(): string | undefined {
  return /^\/nodes\/([^/]+)\//.exec(location.pathname)?.[1];
}

export function linksOf({ nodes }: DevView, id: string): readonly DevLink[] {
  return nodes.filter((node) => node.id !== id).map((other) => [id, other.id]);
}

export function isCut({ cutLinks }: DevView, [a, b]: DevLink): boolean {
  return cutLinks.some((link) => link.includes(a) && link.includes(b));
}
