/** A test that shows the effect of something: its file, and its name or the beginning of it. */
export type CoveringTest = readonly [file: string, title: string];

type Row = readonly [file: string, title: string, names: readonly string[]];

/** Expands a name such as "layout plan|apply --add --remove" into every subcommand and flag. */
export function byName(rows: readonly Row[]): Readonly<Record<string, CoveringTest>> {
  const shown: Record<string, CoveringTest> = {};
  for (const [file, title, names] of rows) {
    for (const name of names) {
      for (const each of expand(name)) shown[each] = [file, title];
    }
  }
  return shown;
}

function expand(name: string): readonly string[] {
  const [path = "", ...flags] = name.split(/ (?=--)/);
  if (flags.length === 0) return [name];
  const [command = "", subcommands] = path.split(" ");
  const paths = subcommands?.split("|").map((each) => `${command} ${each}`) ?? [command];
  return paths.flatMap((each) => flags.map((flag) => `${each} ${flag}`));
}
