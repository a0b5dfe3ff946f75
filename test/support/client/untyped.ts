/** Lets a test pass an invalid argument to the public API, as a plain JavaScript caller can. */
export function untyped<T = never>(value: unknown): T {
  return value as T;
}
