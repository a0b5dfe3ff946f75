/** The routes of files. Both directions are streamed. */
import * as z from 'zod';
import type { FileInfo, FileState, StoredFile } from '../../../protocol/client/types.js';
import { FILE_DURABILITY_LEVELS, FILE_SERVICE } from '../../../protocol/schema/services/files.js';
import { BYTES_TYPE, FORM_TYPE } from '../bodies.js';
import { CONDITION_HEADERS, toWriteCondition, VERSIONED, withEtag, writeConditionally } from '../conditions.js';
import { checkIfUnmodifiedSince, getUnmodifiedSince } from '../file-dates.js';
import { respondWithFile } from '../file-download.js';
import { parseMetadataHeader, toIsoTime } from '../file-headers.js';
import { essenceOf } from '../media-types.js';
import { badRequest } from '../problems.js';
import { defineRoute, FENCE_HEADER, integer, lifetime, type RouteCall } from '../route.js';

const PAGE_FILES_MAX = FILE_SERVICE.limits.files_per_list_max.value;
const FILE = { path: '/files/{path}', headers: [...CONDITION_HEADERS, 'if-unmodified-since'] as const };
const STORED = VERSIONED.extend({ path: z.string(), size: integer('The size in bytes.'), sha256: z.string() });
const LISTED = STORED.extend({
  modified_at: z.string().describe('When this version was written, in ISO 8601 format.'),
  expires_at: z.string().nullable().describe('When the file expires, in ISO 8601 format, or null if it never does.'),
});

const describeFile = ({ path, version, size, sha256 }: StoredFile) => ({ path, version, size, sha256 });

const describeListedFile = (file: FileState) => ({
  ...describeFile(file),
  modified_at: toIsoTime(file.modified_at),
  expires_at: file.expires_at === null ? null : toIsoTime(file.expires_at),
});

/** Returns the file that a write would replace. @throws ConcordError CONFLICT */
async function statUnmodified(call: RouteCall<unknown, unknown>): Promise<FileInfo | undefined> {
  const file = await call.cluster.files.stat(call.name, call.options);
  if (file !== undefined) await checkIfUnmodifiedSince(file, call);
  return file;
}

const hasDateCondition = ({ request }: RouteCall<unknown, unknown>) =>
  getUnmodifiedSince(request.headers) !== undefined;

export const FILE_ROUTES = [
  defineRoute({
    id: 'listFiles',
    method: 'GET',
    path: '/files',
    summary: 'List files in the order of their paths',
    headers: FENCE_HEADER,
    query: {
      prefix: z.string().default('').describe('The start of the paths.'),
      after: z.string().default('').describe('The `next` of the previous page.'),
      removed: z.boolean().default(false).describe('Lists the removed files that can still be restored instead.'),
      n: integer('The maximum number of files.', 1, PAGE_FILES_MAX).default(PAGE_FILES_MAX),
    },
    result: z.object({ files: z.array(LISTED), next: z.string().nullable().describe('Null on the last page.') }),
    async run({ cluster, query: { prefix, after, removed, n }, options }) {
      const files: z.infer<typeof LISTED>[] = [];
      for await (const file of cluster.files.list(prefix, { ...options, after, removed })) {
        if (files.length === n) return { files, next: files.at(-1)?.path ?? null };
        files.push(describeListedFile(file));
      }
      return { files, next: null };
    },
  }),
  defineRoute({
    ...FILE,
    id: 'getFile',
    method: 'GET',
    summary: 'Download a file or a range of it',
    headers: [...FILE.headers, 'if-modified-since', 'range', 'if-range'],
    query: { version: integer('A retained version. Default: the newest.', 1).exactOptional() },
    result: 'file',
    run: respondWithFile,
  }),
  defineRoute({
    ...FILE,
    id: 'putFile',
    method: 'PUT',
    summary: 'Create or replace a file atomically',
    headers: [...FILE.headers, 'concord-metadata'],
    query: {
      copies: z
        .enum(FILE_DURABILITY_LEVELS)
        .default('quorum')
        .describe('The nodes that must store the file before the response.'),
      expire_ms: lifetime(
        'The time until the file and all its versions are deleted, or `never`. Default: unchanged in a conditional request, otherwise `never`.',
      ),
    },
    takes: 'file',
    result: STORED,
    async run(call) {
      const { cluster, name, request, query, options } = call;
      const { 'content-type': contentType = BYTES_TYPE } = request.headers;
      const essence = essenceOf(contentType);
      if (essence === 'multipart/form-data')
        throw badRequest('a form is not a file: send the content as the body, as `curl -T` does', 415);
      if ('concord-expires-at' in request.headers)
        throw badRequest('Concord-Expires-At is only a response header: set the expiry with `?expire_ms=MILLISECONDS`');
      // Clients send a generic type by default, and it must not replace the stored type in a conditional request.
      const type = essence !== BYTES_TYPE && essence !== FORM_TYPE && { contentType };
      const metadata = parseMetadataHeader(request.headers);
      const condition = await toWriteCondition(request.headers, () => statUnmodified(call), hasDateCondition(call));
      return withEtag(
        describeFile(
          await cluster.files.put(name, request, { ...options, ...query, ...type, ...metadata, ...condition }),
        ),
      );
    },
  }),
  defineRoute({
    ...FILE,
    id: 'deleteFile',
    method: 'DELETE',
    summary: 'Remove a file',
    query: {
      purge: z
        .boolean()
        .exactOptional()
        .describe('Erases the file and all its versions, even if it is already removed. This cannot be reverted.'),
    },
    result: VERSIONED,
    async run(call) {
      const { cluster, name, query, options } = call;
      const remove = (condition: object) => cluster.files.remove(name, { ...options, ...query, ...condition });
      return { version: await writeConditionally(call, () => statUnmodified(call), remove, hasDateCondition(call)) };
    },
  }),
];
