/** The default `wait_ms` of lock and semaphore requests: 30,000 milliseconds. */
export const WAIT_MS = 30_000;
