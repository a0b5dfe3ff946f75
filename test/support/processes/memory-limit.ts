/** Runs nodes as if they were in a container with a memory limit. */

/** Returns the Node.js flags for a limit of `bytes`. V8 sizes its heap like this for a real limit up to 512 MiB. */
export function memoryLimitFlags(bytes: number): string[] {
  const preload = `${import.meta.resolve('./substitute-cgroup.js')}?bytes=${bytes}`;
  return [`--max-old-space-size=${Math.floor(bytes / 2 / 2 ** 20)}`, '--max-semi-space-size=4', '--import', preload];
}
