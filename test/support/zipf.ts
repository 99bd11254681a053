/** The Zipf distribution with the exponent of YCSB, 0.99. */

/** Returns a function that maps a uniform number in [0, 1) to a rank. 0 is the most likely. */
export function zipfRanks(count: number): (uniform: number) => number {
  const cumulative = new Float64Array(count);
  let total = 0;
  for (let rank = 0; rank < count; rank++) cumulative[rank] = total += (rank + 1) ** -0.99;
  return (uniform) => {
    let [low, high] = [0, count - 1];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (cumulative[middle]! <= uniform * total) low = middle + 1;
      else high = middle;
    }
    return low;
  };
}
