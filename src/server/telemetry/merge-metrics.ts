/** Joins the metrics of a node's processes into one Prometheus text, with the label `process`. */

/** The format requires all samples of a metric to follow its one header. */
export function mergeProcessMetrics(texts: ReadonlyMap<number, string>): string {
  const families = new Map<string, string>();
  for (const [index, text] of texts) {
    for (const [, header = "", samples = ""] of text.matchAll(/(#.*\n#.*\n)((?:[^#].*\n)*)/g)) {
      const labeled = samples.replace(/^(\w+)(\{)?/gm, (_, name: string, brace?: string) => {
        return `${name}{process="${index}"${brace === undefined ? "}" : ","}`;
      });
      families.set(header, (families.get(header) ?? header) + labeled);
    }
  }
  return [...families.values()].join("");
}
