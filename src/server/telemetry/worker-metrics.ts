/** Joins the metrics of a node's workers into one Prometheus text, with the label `worker`. */

/** The format requires all samples of a metric to follow its one header. */
export function mergeWorkerMetrics(texts: ReadonlyMap<number, string>): string {
  const families = new Map<string, string>();
  for (const [worker, text] of texts) {
    for (const [, header = "", samples = ""] of text.matchAll(/(#.*\n#.*\n)((?:[^#].*\n)*)/g)) {
      const labeled = samples.replace(/^(\w+)(\{)?/gm, (_, name: string, brace?: string) => {
        return `${name}{worker="${worker}"${brace === undefined ? "}" : ","}`;
      });
      families.set(header, (families.get(header) ?? header) + labeled);
    }
  }
  return [...families.values()].join("");
}
