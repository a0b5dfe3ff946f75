/** Declares the headers of a job: string metadata that is delivered with its body, such as a trace context. */

import { type FieldValue, list, text, tuple } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { limit } from '../service.js';

export const HEADER_LIMITS = {
  job_headers_max: limit(32, 'Headers of one job.'),
  job_header_bytes_max: limit(8192, 'Total size of the header names and values of one job, in UTF-8.'),
};
const { value: HEADERS_MAX } = HEADER_LIMITS.job_headers_max;
const { value: HEADER_BYTES_MAX } = HEADER_LIMITS.job_header_bytes_max;

/** `[[name, value]...]`. */
export const HEADER_LIST = list(tuple(text(LIMITS.name_length_max), text(HEADER_BYTES_MAX)), HEADERS_MAX);
export type Header = FieldValue<typeof HEADER_LIST>[number];

/** Returns the reason why a job cannot have these headers, or undefined if it can. */
export function findHeaderProblem(headers: readonly Header[]): string | undefined {
  if (headers.length > HEADERS_MAX) return `a job can have up to ${HEADERS_MAX} headers, got ${headers.length}`;
  let bytes = 0;
  for (const [name, value] of headers) {
    if (name === '' || name.length > LIMITS.name_length_max)
      return `a header name must have 1 to ${LIMITS.name_length_max} characters, got ${name.length}`;
    bytes += Buffer.byteLength(name) + Buffer.byteLength(value);
  }
  if (bytes <= HEADER_BYTES_MAX) return undefined;
  return `the headers of a job can have up to ${HEADER_BYTES_MAX} bytes, got ${bytes}: put large values in the body`;
}
