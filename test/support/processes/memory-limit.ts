/** Runs nodes as if they were in a container with a memory limit. */

/** Returns the Node.js flags for a limit of `bytes`. V8 would size its heap from a real limit. */
export function memoryLimitFlags(bytes: number): string[] {
  const preload = `${import.meta.resolve('./substitute-cgroup.js')}?bytes=${bytes}`;
  return [`--max-old-space-size=${Math.floor(bytes / 2 / 2 ** 20)}`, '--max-semi-space-size=1', '--import', preload];
}
