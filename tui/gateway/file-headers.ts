/** Converts the attributes of a file to and from HTTP headers. */
import { isUtf8 } from 'node:buffer';
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http';
import type { FileInfo, PutOptions } from '../../protocol/client/types.js';
import { tryOr } from '../platform/control-flow.js';
import { BYTES_TYPE } from './bodies.js';
import { toEtag } from './conditions.js';
import { badRequest } from './problems.js';

export const toIsoTime = (time_ms: number) => new Date(time_ms).toISOString();

export function toFileHeaders(file: FileInfo, now_ms: number): OutgoingHttpHeaders {
  const { contentType, version, modified_at, expires_at, metadata } = file;
  return {
    'content-type': toSafeType(contentType),
    'content-disposition': 'attachment',
    'accept-ranges': 'bytes',
    etag: toEtag(version),
    // The cluster's clock can be ahead, and RFC 9110 forbids a modification after the date of the response.
    date: new Date(now_ms).toUTCString(),
    'last-modified': new Date(Math.min(modified_at, now_ms)).toUTCString(),
    ...(expires_at !== null && { 'concord-expires-at': toIsoTime(expires_at) }),
    ...(Object.keys(metadata).length > 0 && { 'concord-metadata': toAsciiJson(metadata) }),
  };
}

/** A stored type can be any text. It must neither break the header nor make a browser run the file. */
function toSafeType(type: string): string {
  const isSafe =
    /^[\w.+-]+\/[\w.+-]+( *;[\w =;"+.:-]*)?$/.test(type) && !/html|[/+]x[ms]l|script|multipart/i.test(type);
  return isSafe ? type : BYTES_TYPE;
}

/** One header for all entries, because the name of a header keeps neither its case nor most characters. */
function toAsciiJson(value: object): string {
  return JSON.stringify(value).replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** The client library validates the entries. @throws HttpError 400 */
export function parseMetadataHeader(headers: IncomingHttpHeaders): Pick<PutOptions, 'metadata'> {
  const text = headers['concord-metadata'] as string | undefined;
  if (text === undefined) return {};
  // Node.js decodes a header as Latin-1.
  const bytes = Buffer.from(text, 'latin1');
  const metadata = isUtf8(bytes) ? tryOr(() => JSON.parse(String(bytes)), null) : null;
  if (typeof metadata === 'object' && metadata !== null && !Array.isArray(metadata)) return { metadata };
  throw badRequest(
    'Concord-Metadata must be one JSON object of strings, such as {"owner": "ada"}, in UTF-8 or with \\u escapes',
  );
}
