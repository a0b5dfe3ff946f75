/** Counts the Buffers that the product allocates, so that a test can bound copies without measuring time. */

const ALLOCATORS = ['alloc', 'allocUnsafe', 'allocUnsafeSlow', 'concat', 'from'] as const;
/** Smaller buffers mostly come from a pool, and reading a stack for each would be slow. */
const COUNTED_BYTES_MIN = 32_768;

/** Returns the total size of the large Buffers that code outside the tests allocates until `work` has ended. */
export async function countAllocatedBytes(work: () => unknown): Promise<number> {
  let total = 0;
  const originals = ALLOCATORS.map((name) => [name, Buffer[name]] as const);
  for (const [name, allocate] of originals)
    Reflect.set(Buffer, name, (...args: unknown[]) => {
      const buffer: Buffer = Reflect.apply(allocate, Buffer, args);
      if (buffer.length >= COUNTED_BYTES_MIN && buffer.buffer !== args[0] && isCalledByProduct())
        total += buffer.length;
      return buffer;
    });
  try {
    await work();
  } finally {
    for (const [name, allocate] of originals) Reflect.set(Buffer, name, allocate);
  }
  return total;
}

/** The simulated network and disk allocate too, and one allocator of Node.js can call another. */
function isCalledByProduct(): boolean {
  const caller = new Error().stack?.split('\n')[3] ?? '';
  return !/\/test\/(simulation|support|unit)\/|node:buffer/.test(caller);
}
