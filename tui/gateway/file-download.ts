/** Responds to a GET or HEAD of a file. A replacement of the file during the request never fails it. */
import { once } from 'node:events';
import { Readable } from 'node:stream';
import { noSuchFileError } from '../../protocol/client/files/remote-files.js';
import type { FileInfo } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { FILE_SERVICE } from '../../protocol/schema/services/files.js';
import { stringify } from './bodies.js';
import { checkReadConditions, selectRange, toEtag } from './conditions.js';
import { checkIfUnmodifiedSince, hasCurrentDate, hasRangeDate } from './file-dates.js';
import { toFileHeaders } from './file-headers.js';
import { GATEWAY_LIMITS } from './limits.js';
import { badRequest, PROBLEM_TYPE, toProblem } from './problems.js';
import { RawResponse, type RouteCall } from './route.js';

/** After this many lookups whose version has vanished before its download, the response ignores `Range`. */
const RANGE_ATTEMPTS_MAX = 5;
/** These requests usually get no content, or a range that depends on the version. */
const LOOKUP_HEADERS = ['if-none-match', 'if-modified-since', 'if-range'];

type Call = RouteCall<{ readonly version?: number }, unknown>;
type ByteRange = ReturnType<typeof selectRange>;

export async function respondWithFile(call: Call): Promise<RawResponse> {
  const { cluster, name, request, query, options } = call;
  const { headers } = request;
  const fixedRange = selectRange(headers.range, FILE_SERVICE.limits.file_bytes_max.value);
  const isRangeFixed = fixedRange === undefined || !(headers.range?.includes('=-') || isEmpty(fixedRange));
  if (request.method === 'GET' && isRangeFixed && !LOOKUP_HEADERS.some((header) => header in headers))
    return download(call, query.version, fixedRange);
  for (let attempt = 0; attempt < RANGE_ATTEMPTS_MAX; attempt++) {
    const file = await cluster.files.stat(name, { ...options, ...query });
    if (file === undefined) throw noSuchFileError(name, query.version ?? 0);
    const notModified = await checkConditions(file, call);
    if (notModified !== undefined) return notModified;
    if (request.method === 'HEAD')
      return new RawResponse(200, { ...toFileHeaders(file, Date.now()), 'content-length': file.size });
    const range = (await passesIfRange(file, call)) ? selectRange(headers.range, file.size) : undefined;
    if (range === undefined) break;
    if (isEmpty(range)) return refuseRange(file);
    try {
      return await download(call, file.version, range);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'NO_SUCH_FILE') throw error;
    }
  }
  return download(call, query.version, undefined);
}

/** Takes all headers from the version that the download delivers. `requested` can extend beyond its end. */
async function download(call: Call, version: number | undefined, requested: ByteRange): Promise<RawResponse> {
  const stream = call.cluster.files.get(call.name, { ...call.options, ...requested, ...(version && { version }) });
  // An error before the response reads the stream would otherwise end the process.
  stream.on('error', () => {});
  let response: RawResponse | undefined;
  try {
    const file = await stream.file;
    const range = requested && { start: requested.start, end: Math.min(requested.end, file.size - 1) };
    response = (await checkConditions(file, call)) ?? (range && isEmpty(range) ? refuseRange(file) : undefined);
    if (response !== undefined) return response;
    const length = range ? range.end - range.start + 1 : file.size;
    const headers = {
      ...toFileHeaders(file, Date.now()),
      'content-length': length,
      ...(range && { 'content-range': `bytes ${range.start}-${range.end}/${file.size}` }),
    };
    const status = range ? 206 : 200;
    call.admitTransfer(length);
    if (length <= GATEWAY_LIMITS.small_file_bytes_max) {
      // The copy frees the chunks around a range. As a stream, it takes no room from the responses of other routes.
      const bytes = Buffer.concat(await stream.toArray());
      return new RawResponse(status, headers, length <= GATEWAY_LIMITS.light_bytes_max ? bytes : Readable.from(bytes));
    }
    // Until the first chunk has arrived, a failure can still be a response.
    if (stream.errored) throw stream.errored;
    await once(stream, 'readable');
    response = new RawResponse(status, headers, stream);
    return response;
  } finally {
    if (response?.content !== stream) stream.destroy();
  }
}

/** Returns the response 304 if the caller has this version. @throws ConcordError CONFLICT */
async function checkConditions(file: FileInfo, call: Call): Promise<RawResponse | undefined> {
  await checkIfUnmodifiedSince(file, call);
  const notModified = checkReadConditions(call.request.headers, file.version);
  return (await hasCurrentDate(file, call)) ? new RawResponse(304, { etag: toEtag(file.version) }) : notModified;
}

async function passesIfRange(file: FileInfo, call: Call): Promise<boolean> {
  const etag = toEtag(file.version);
  return (call.request.headers['if-range'] ?? etag) === etag || (await hasRangeDate(file, call));
}

const isEmpty = ({ start, end }: NonNullable<ByteRange>) => start > end;

function refuseRange({ size }: FileInfo): RawResponse {
  const problem = toProblem(badRequest(`the range selects none of the file's ${size} bytes`, 416));
  return new RawResponse(416, { 'content-type': PROBLEM_TYPE, 'content-range': `bytes */${size}` }, stringify(problem));
}
