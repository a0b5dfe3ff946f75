/** Runs the calls for many keys with bounded concurrency, so that each call's timeout starts when it is sent. */

/** Calls in flight for one list of keys. */
const CONCURRENCY = 256;

/** Calls `act` for each item. Rejects with the first failure: calls in flight continue, and no others start. */
export async function forEach<I>(
  items: Iterable<I>,
  act: (item: I) => Promise<unknown>,
  concurrency = CONCURRENCY,
): Promise<void> {
  const all = [...items];
  let next = 0;
  const work = async () => {
    try {
      while (next < all.length) await act(all[next++] as I);
    } catch (error) {
      next = all.length;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, all.length) }, work));
}
