/** Downloads the chunked result of a `completed` event, which can outlive its chunks. */
import { encodeResultError } from '../../../schema/job-results.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { type Downloads, isValueGone } from '../../session/chunked/downloads.js';
import type { CallOptions } from '../../session/types.js';

/** The `resultError` of a result whose chunks are deleted. */
export const RESULT_GONE = 'the result was too large to stay in the job event: retain completed jobs to read it later';

export async function loadEventResult(
  downloads: Downloads,
  target: RequestDestination,
  stored: Buffer,
  options: CallOptions,
): Promise<Buffer> {
  try {
    return await downloads.load(target, stored, options);
  } catch (error) {
    if (!isValueGone(error)) throw error;
    return encodeResultError(RESULT_GONE);
  }
}
