/** Default time that a request waits for other holders, in milliseconds. */
export const WAIT_MS = 30_000;
