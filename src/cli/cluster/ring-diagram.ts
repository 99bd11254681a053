/**
 * Draws the ring as text. Each partition is shown as the letter of its preferred coordinator.
 *
 *     slot 0      a b c a b c …         16384 slots, divided into equal partitions
 *     slot 4096   c a b b c a …         the lines follow the order of the ring
 *
 * If the partitions do not fit on a screen, one letter represents several adjacent partitions, and
 * a note explains this.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { colorize, formatCount, type TextStyle } from "../shared/output.ts";

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789";
const COLORS: readonly TextStyle[] = [
  "cyan",
  "yellow",
  "magenta",
  "green",
  "blue",
  "red",
  "cyanBright",
  "yellowBright",
  "magentaBright",
  "greenBright",
];
const COLUMNS = 64;
const CELLS_MAX = 1_024;
const SLOT_WIDTH = 5;

export function renderRing(layout: Layout): string {
  const { partitionCount } = layout;
  const each = Math.max(1, partitionCount / CELLS_MAX);
  const lines: string[] = [];
  for (let from = 0; from < partitionCount; from += COLUMNS * each) {
    let cells = "";
    const end = Math.min(partitionCount, from + COLUMNS * each);
    for (let partition = from; partition < end; partition += each) {
      cells += cellOf(layout, partition);
    }
    lines.push(`slot ${String(layout.partitioner.firstSlotOf(from)).padEnd(SLOT_WIDTH)}  ${cells}`);
  }
  if (each > 1) {
    lines.push(
      `one letter per ${formatCount(each, "partition")}, showing the coordinator of the first`,
    );
  }
  return lines.join("\n");
}

/** Returns a node's letter in its color. */
export function letterOf(layout: Layout, node: NodeId): string {
  const index = layout.nodes.findIndex(({ id }) => id === node);
  return colorize(colorOf(index), LETTERS[index % LETTERS.length]!);
}

function cellOf(layout: Layout, partition: number): string {
  const index = layout.ownerIndexes[partition * layout.ownersEach]!;
  return colorize(colorOf(index), LETTERS[index % LETTERS.length]!);
}

function colorOf(index: number): TextStyle {
  return COLORS[index % COLORS.length]!;
}
