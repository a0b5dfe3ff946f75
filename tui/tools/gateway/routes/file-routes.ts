/** The routes of files. Both directions are streamed. */
import { once } from 'node:events';
import * as z from 'zod';
import { noSuchFileError } from '../../../../protocol/client/files/remote-files.js';
import type { StoredFile } from '../../../../protocol/client/types.js';
import { FILE_DURABILITY_LEVELS, FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import { BYTES_TYPE, FORM_TYPE, stringify } from '../bodies.js';
import {
  CONDITION_HEADERS,
  checkReadConditions,
  selectRange,
  toEtag,
  toWriteCondition,
  VERSIONED,
  withEtag,
  writeConditionally,
} from '../conditions.js';
import { essenceOf } from '../media-types.js';
import { badRequest, PROBLEM_TYPE, toProblem } from '../problems.js';
import { defineRoute, FENCE_HEADER, integer, RawResponse } from '../route.js';

const PAGE_FILES_MAX = FILE_SERVICE.limits.files_per_list_max.value;
const FILE = { path: '/files/{path}', headers: CONDITION_HEADERS };
const STORED = VERSIONED.extend({ path: z.string(), size: integer('The size in bytes.'), sha256: z.string() });

const describeFile = ({ path, version, size, sha256 }: StoredFile) => ({ path, version, size, sha256 });

/** A stored type can be any text. It must neither break the header nor make a browser run the file. */
function toSafeType(type: string): string {
  const isSafe =
    /^[\w.+-]+\/[\w.+-]+( *;[\w =;"+.:-]*)?$/.test(type) && !/html|[/+]x[ms]l|script|multipart/i.test(type);
  return isSafe ? type : BYTES_TYPE;
}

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
      n: integer('The maximum number of files.', 1, PAGE_FILES_MAX).default(PAGE_FILES_MAX),
    },
    result: z.object({ files: z.array(STORED), next: z.string().nullable().describe('Null on the last page.') }),
    async run({ cluster, query: { prefix, after, n }, options }) {
      const files: z.infer<typeof STORED>[] = [];
      for await (const file of cluster.files.list(prefix, { ...options, after })) {
        if (files.length === n) return { files, next: files.at(-1)?.path ?? null };
        files.push(describeFile(file));
      }
      return { files, next: null };
    },
  }),
  defineRoute({
    ...FILE,
    id: 'getFile',
    method: 'GET',
    summary: 'Download a file or a range of it',
    headers: [...CONDITION_HEADERS, 'range', 'if-range'],
    query: { version: integer('A retained version. Default: the newest.', 1).exactOptional() },
    result: 'file',
    async run({ cluster, name, request, query, options }) {
      const file = await cluster.files.stat(name, { ...options, ...query });
      if (file === undefined) throw noSuchFileError(name, query.version ?? 0);
      const { version, size } = file;
      const notModified = checkReadConditions(request.headers, version);
      if (notModified !== undefined) return notModified;
      const range = request.method === 'GET' ? selectRange(request.headers, size, version) : undefined;
      if (range !== undefined && range.start > range.end) {
        const problem = toProblem(badRequest(`the range selects none of the file's ${size} bytes`, 416));
        return new RawResponse(
          416,
          { 'content-type': PROBLEM_TYPE, 'content-range': `bytes */${size}` },
          stringify(problem),
        );
      }
      const headers = {
        'content-type': toSafeType(file.contentType),
        'content-disposition': 'attachment',
        'content-length': range ? range.end - range.start + 1 : size,
        'accept-ranges': 'bytes',
        etag: toEtag(version),
        ...(range && { 'content-range': `bytes ${range.start}-${range.end}/${size}` }),
      };
      if (request.method === 'HEAD' || size === 0) return new RawResponse(200, headers);
      const download = cluster.files.get(name, { ...options, ...range, version });
      // An error before the response reads the stream would otherwise end the process.
      download.on('error', () => {});
      // Until the first chunk has arrived, a failure can still be a response.
      await once(download, 'readable');
      return new RawResponse(range ? 206 : 200, headers, download);
    },
  }),
  defineRoute({
    ...FILE,
    id: 'putFile',
    method: 'PUT',
    summary: 'Create or replace a file atomically',
    query: {
      copies: z
        .enum(FILE_DURABILITY_LEVELS)
        .default('quorum')
        .describe('The nodes that must store the file before the response.'),
    },
    takes: 'file',
    result: STORED,
    async run({ cluster, name, request, query, options }) {
      const { 'content-type': contentType = BYTES_TYPE } = request.headers;
      const essence = essenceOf(contentType);
      if (essence === 'multipart/form-data')
        throw badRequest('a form is not a file: send the content as the body, as `curl -T` does', 415);
      // The cluster limits the number of versions with a type, so a generic type is not stored.
      const type = essence !== BYTES_TYPE && essence !== FORM_TYPE && { contentType };
      const condition = await toWriteCondition(request.headers, () => cluster.files.stat(name, options));
      return withEtag(
        describeFile(await cluster.files.put(name, request, { ...options, ...query, ...type, ...condition })),
      );
    },
  }),
  defineRoute({
    ...FILE,
    id: 'deleteFile',
    method: 'DELETE',
    summary: 'Remove a file',
    result: VERSIONED,
    async run(call) {
      const { cluster, name, options } = call;
      const remove = (condition: object) => cluster.files.remove(name, { ...options, ...condition });
      return { version: await writeConditionally(call, () => cluster.files.stat(name, options), remove) };
    },
  }),
];
