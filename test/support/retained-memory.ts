/**
 * A module that a test preloads into a node, together with `--expose-gc`. On SIGUSR2, it collects
 * the garbage and prints one line with the number of bytes that the process still retains.
 */
process.on("SIGUSR2", () => {
  // The buffers that one collection finds are freed in the background, before the next one starts.
  gc!();
  gc!();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  console.log(heapUsed + arrayBuffers);
});
