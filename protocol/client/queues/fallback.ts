import { isUnknownCommand } from '../../errors.js';

/** The result of `request`, or that of `fallback` if the cluster runs a release that does not know the operation. */
export async function withFallback<T>(request: Promise<T>, fallback: () => Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    if (!isUnknownCommand(error)) throw error;
    return await fallback();
  }
}
