/**
 * The test that covers a setting, flag or field: its file, and its title or a prefix of the title.
 */
export type CoveringTest = readonly [file: string, title: string];

type Row = readonly [file: string, title: string, names: readonly string[]];

/** Expands a name such as "layout plan|apply --add --remove" into every subcommand and flag. */
export function byName(rows: readonly Row[]): Readonly<Record<string, CoveringTest>> {
  const covering: Record<string, CoveringTest> = {};
  for (const [file, title, names] of rows) {
    for (const name of names) {
      for (const each of expand(name)) covering[each] = [file, title];
    }
  }
  return covering;
}

function expand(name: string): readonly string[] {
  const [path = "", ...flags] = name.split(/ (?=--)/);
  if (flags.length === 0) return [name];
  const parent = path.slice(0, path.lastIndexOf(" ") + 1);
  const paths = path
    .slice(parent.length)
    .split("|")
    .map((each) => parent + each);
  return paths.flatMap((each) => flags.map((flag) => `${each} ${flag}`));
}
