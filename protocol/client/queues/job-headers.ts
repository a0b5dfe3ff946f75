/** Converts the headers of a job between the library's object and the wire format. */

import { decode } from '../../encoding/codec.js';
import { findHeaderProblem, type Header } from '../../schema/services/queues/job-headers.js';
import { describeValue, throwInvalid } from '../session/arguments.js';

export type JobHeaders = Readonly<Record<string, string>>;

const NO_HEADERS: JobHeaders = Object.freeze({});

/** Leaves out headers whose value is undefined. @throws ConcordError INVALID */
export function encodeHeaders(headers: unknown): Header[] {
  // A Map or the `Headers` of `fetch` has no own properties, so its contents would be lost silently.
  if (typeof headers !== 'object' || headers === null || Symbol.iterator in headers)
    throwInvalid(`\`headers\` must be a plain object with string values, got ${describeValue(headers)}`);
  const entries = Object.entries(headers).filter(([, value]) => value !== undefined);
  for (const [name, value] of entries)
    if (typeof value !== 'string')
      throwInvalid(`header ${describeValue(name)} must be a string, got ${describeValue(value)}`);
  const problem = findHeaderProblem(entries);
  return problem === undefined ? entries : throwInvalid(problem);
}

/** Returns the headers among the properties of a delivery. */
export function decodeHeaders(properties: readonly (readonly [string, unknown])[] | undefined): JobHeaders {
  const encoded = properties?.find(([name]) => name === 'headers')?.[1];
  return encoded === undefined ? NO_HEADERS : Object.freeze(Object.fromEntries(decode(encoded as Buffer) as Header[]));
}
