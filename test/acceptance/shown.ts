/** A test that shows the effect of something: its file, and its name or the beginning of it. */
export type CoveringTest = readonly [file: string, title: string];

type Row = readonly [file: string, title: string, names: readonly string[]];

/** A verb may stand before several of its flags. */
export function byName(rows: readonly Row[]): Readonly<Record<string, CoveringTest>> {
  const shown: Record<string, CoveringTest> = {};
  for (const [file, title, names] of rows) {
    for (const name of names) {
      const [command = "", ...flags] = name.split(" ");
      const each = flags.length === 0 ? [name] : flags.map((flag) => `${command} ${flag}`);
      for (const one of each) shown[one] = [file, title];
    }
  }
  return shown;
}
