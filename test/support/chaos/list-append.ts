/**
 * Checks that a history of transactions over lists is strictly serializable, in the manner of Elle
 * (Kingsbury and Alvaro, 2020). It imports nothing from Gramme, and knows nothing of its versions.
 *
 * Every appended element is unique, so the longest read of a key shows the order of its versions.
 * That gives these edges between transactions, each of which means "comes before":
 *
 *     ww   the second has appended the next element
 *     wr   the second has read the version of the first
 *     rw   the second has appended the element after those that the first has read
 *     rt   the first had ended when the second began
 *
 * A serial order exists if the edges have no cycle. The history must end with a read of every key.
 */

export type ListStep =
  | { readonly key: string; readonly append: number }
  | { readonly key: string; readonly read: readonly number[] };

export interface ListTransaction {
  readonly outcome: "committed" | "aborted" | "unknown";
  readonly startedAt: number;
  readonly endedAt: number;
  readonly steps: readonly ListStep[];
}

export interface Anomaly {
  readonly kind:
    | "aborted read"
    | "intermediate read"
    | "invented element"
    | "duplicated append"
    | "lost append"
    | "diverging reads"
    | "own appends"
    | "cycle";
  /** It names each transaction by its index in the history. */
  readonly detail: string;
}

/** The index of the transaction that has appended each element, by `elementOf`. */
type Writers = ReadonlyMap<string, number>;
/** The edges that leave each node, with their labels. */
type Graph = Map<number, string>[];

export function findAnomalies(history: readonly ListTransaction[]): Anomaly[] {
  const writers = new Map<string, number>();
  for (const [index, { steps }] of history.entries()) {
    for (const step of steps) {
      if ("append" in step) writers.set(elementOf(step.key, step.append), index);
    }
  }
  const committed = committedIn(history, writers);
  const orders = new Map<string, readonly number[]>();
  for (const index of committed) {
    for (const step of history[index]!.steps) {
      if (!("read" in step) || step.read.length < (orders.get(step.key)?.length ?? 0)) continue;
      orders.set(step.key, step.read);
    }
  }

  const anomalies: Anomaly[] = [];
  const report = (kind: Anomaly["kind"], detail: string) => anomalies.push({ kind, detail });
  const graph: Graph = history.map(() => new Map());
  const writerOf = (key: string, element: number | undefined): number | undefined =>
    element === undefined ? undefined : writers.get(elementOf(key, element));
  const link = (from: number | undefined, to: number | undefined, label: string): void => {
    if (from !== undefined && to !== undefined && from !== to) graph[from]!.set(to, label);
  };
  for (const [key, order] of orders) {
    for (const [at, element] of order.entries()) {
      const [writer, found] = [writerOf(key, element), `${key} has ${element}`];
      if (writer === undefined) report("invented element", found);
      else if (!committed.has(writer)) report("aborted read", `${found} of T${writer}`);
      else if (order.indexOf(element) < at) report("duplicated append", `${found} of T${writer}`);
      else link(writerOf(key, order[at - 1]), writer, `ww ${key}`);
    }
  }
  for (const index of committed) {
    const { steps } = history[index]!;
    for (const [at, step] of steps.entries()) {
      const { key } = step;
      const [order, earlier] = [orders.get(key) ?? [], appendsOf(steps.slice(0, at), key)];
      if ("append" in step) {
        const found = `T${index} appended ${step.append} to ${key}, which has [${order.join()}]`;
        const position = order.indexOf(step.append);
        if (position < 0) report("lost append", found);
        else if (!endsWith(order.slice(0, position), earlier)) report("own appends", found);
        continue;
      }
      const found = `T${index} read [${step.read.join()}] in ${key}`;
      const seen = step.read.slice(0, step.read.length - earlier.length);
      if (step.read.some((element, position) => element !== order[position])) {
        report("diverging reads", `${found}, which has [${order.join()}]`);
      } else if (
        !endsWith(step.read, earlier) ||
        seen.some((element) => writerOf(key, element) === index)
      ) {
        report("own appends", `${found} after it appended [${earlier.join()}]`);
      } else {
        const writer = writerOf(key, seen.at(-1));
        const isWhole =
          writer === undefined || appendsOf(history[writer]!.steps, key).at(-1) === seen.at(-1);
        if (!isWhole) report("intermediate read", `${found}, but T${writer} appended more`);
        link(writer, index, `wr ${key}`);
        link(index, writerOf(key, order[seen.length]), `rw ${key}`);
      }
    }
  }
  addRealTime(graph, history, committed);
  const cycle = findCycle(graph);
  if (cycle !== undefined) {
    const edges = cycle.flatMap((node, at) => {
      const label = graph[node]!.get(cycle[(at + 1) % cycle.length]!)!;
      return node < history.length ? [`T${node} -${label}->`] : [];
    });
    report("cycle", edges.join(" "));
  }
  return anomalies;
}

/** A transaction with an unknown outcome has committed if a committed one has read its append. */
function committedIn(history: readonly ListTransaction[], writers: Writers): ReadonlySet<number> {
  const committed = new Set(
    [...history.keys()].filter((at) => history[at]!.outcome === "committed"),
  );
  // The loop also visits the transactions that it adds.
  for (const index of committed) {
    for (const step of history[index]!.steps) {
      for (const element of "read" in step ? step.read : []) {
        const writer = writers.get(elementOf(step.key, element));
        if (writer !== undefined && history[writer]!.outcome === "unknown") committed.add(writer);
      }
    }
  }
  return committed;
}

/**
 * Adds a chain with a node for each end of a transaction, so that the number of edges stays linear.
 * A transaction with an unknown outcome has no end, because it can take effect at any later time.
 */
function addRealTime(
  graph: Graph,
  history: readonly ListTransaction[],
  committed: ReadonlySet<number>,
): void {
  const events = [...committed].flatMap((index) => {
    const { outcome, startedAt, endedAt } = history[index]!;
    const start = { index, time: startedAt, isEnd: false };
    return outcome === "unknown" ? [start] : [start, { index, time: endedAt, isEnd: true }];
  });
  events.sort((one, other) => one.time - other.time || Number(one.isEnd) - Number(other.isEnd));
  let lastEnd: Map<number, string> | undefined;
  for (const { index, isEnd } of events) {
    lastEnd?.set(isEnd ? graph.length : index, "rt");
    if (!isEnd) continue;
    graph[index]!.set(graph.length, "rt");
    graph.push((lastEnd = new Map()));
  }
}

/** Returns the nodes of a cycle, by a depth-first search. */
function findCycle(graph: Graph): readonly number[] | undefined {
  const isOnPath = new Map<number, boolean>();
  const path: { readonly node: number; readonly next: Iterator<number, undefined> }[] = [];
  const enter = (node: number): void => {
    isOnPath.set(node, true);
    path.push({ node, next: graph[node]!.keys() });
  };
  for (const root of graph.keys()) {
    if (!isOnPath.has(root)) enter(root);
    while (path.length > 0) {
      const { value: node } = path.at(-1)!.next.next();
      if (node === undefined) isOnPath.set(path.pop()!.node, false);
      else if (!isOnPath.has(node)) enter(node);
      else if (isOnPath.get(node)) return shortestCycle(graph, node);
    }
  }
  return undefined;
}

/** Returns the nodes of the shortest cycle through a node that is part of one. */
function shortestCycle(graph: Graph, start: number): readonly number[] {
  const parents = new Map([[start, start]]);
  let last = start;
  for (last of parents.keys()) {
    if (graph[last]!.has(start)) break;
    for (const node of graph[last]!.keys()) if (!parents.has(node)) parents.set(node, last);
  }
  const cycle = [last];
  while (last !== start) cycle.push((last = parents.get(last)!));
  return cycle.reverse();
}

function elementOf(key: string, element: number): string {
  return `${key} ${element}`;
}

function appendsOf(steps: readonly ListStep[], key: string): readonly number[] {
  return steps.flatMap((step) => ("append" in step && step.key === key ? [step.append] : []));
}

function endsWith(list: readonly number[], end: readonly number[]): boolean {
  return end.every((element, at) => list[list.length - end.length + at] === element);
}
