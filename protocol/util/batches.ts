/** Runs an asynchronous action for many items, with a bounded number of actions in flight. */

/** Returns a function like `Promise.all(items.map(action))` that runs one batch of `size` actions at a time. */
export function createBatchMapper(size: number) {
  return async <I, R>(
    items: readonly I[],
    action: (item: I) => Promise<R>,
    onProgress?: (count: number, total: number) => void,
  ): Promise<R[]> => {
    const results: R[] = [];
    while (results.length < items.length) {
      results.push(...(await Promise.all(items.slice(results.length, results.length + size).map(action))));
      onProgress?.(results.length, items.length);
    }
    return results;
  };
}
