/** Describes the routes as OpenAPI 3.0, which more client generators read than 3.1, and serves Swagger UI. */
import { fileURLToPath } from 'node:url';
import swagger from '@fastify/swagger';
import swaggerUi from '@fastify/swagger-ui';
import type { FastifyInstance, FastifySchema } from 'fastify';
import * as z from 'zod';
import { BYTES_TYPE, JSON_TYPE } from './bodies.js';
import { withNullableFields } from './null-fields.js';
import { PROBLEM, PROBLEM_TYPE } from './problems.js';
import { COMMON_QUERY, HEADERS, integer, NAME, parametersOf, type Route, VALUE } from './route.js';

const PAGE_POLICY =
  "default-src 'self'; img-src 'self' data: blob:; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'";
const PARAMETERS: Readonly<Record<string, z.ZodType>> = {
  id: integer("The job's id.", 1),
  path: z.string().describe('The path of the file.'),
  key: NAME.describe('The key.'),
  schedule: NAME.describe('The name of the schedule, which is unique within its queue.'),
  name: NAME.describe('The name of the queue or lock.'),
};
const BYTES = { [BYTES_TYPE]: { schema: { type: 'string', format: 'binary' } } };
const TEXT = { schema: { type: 'string' } };
const CONTENTS = {
  value: { [JSON_TYPE]: { schema: toJsonSchema(VALUE) }, 'text/plain': TEXT, ...BYTES },
  file: BYTES,
  events: { 'text/event-stream': TEXT },
};
const FAILURE = { description: 'The request failed.', content: { [PROBLEM_TYPE]: { schema: { $ref: 'Problem#' } } } };
const ETAG = { ETag: { type: 'string', description: 'The version, for `If-Match` and `If-None-Match`.' } };

const FILE_HEADERS = {
  ...ETAG,
  'Last-Modified': { type: 'string', description: 'When this version was written.' },
  'Concord-Expires-At': {
    type: 'string',
    description: 'When the file expires, in ISO 8601 format. Absent if it never does.',
  },
  'Concord-Metadata': {
    type: 'string',
    description: 'The metadata, as a JSON object in ASCII. Absent if there is none.',
  },
};

function toJsonSchema(schema: z.ZodType): z.core.JSONSchema.JSONSchema {
  return z.toJSONSchema(schema, {
    target: 'openapi-3.0',
    io: 'input',
    override({ jsonSchema }) {
      if (jsonSchema.type !== 'integer') return;
      // Without a format, many generators choose 32 bits.
      jsonSchema.format = 'int64';
      if (jsonSchema.maximum === Number.MAX_SAFE_INTEGER) delete jsonSchema.maximum;
      if (jsonSchema.minimum === Number.MIN_SAFE_INTEGER) delete jsonSchema.minimum;
    },
  });
}

const describeObject = (entries: [string, z.ZodType][]) => toJsonSchema(z.object(Object.fromEntries(entries)));

export function describeRoute(route: Route, tag: string): FastifySchema {
  const { id, method, summary, headers = [], query, body, example, takes, result } = route;
  const content = typeof result === 'string' ? CONTENTS[result] : { [JSON_TYPE]: { schema: toJsonSchema(result) } };
  const hasEtag = headers.includes('if-match') && method !== 'DELETE';
  const success = {
    description: 'The request succeeded.',
    content,
    ...(hasEtag && { headers: result === 'file' ? FILE_HEADERS : ETAG }),
  };
  return {
    operationId: id,
    summary,
    tags: [tag],
    params: describeObject(parametersOf(route).map((name) => [name, PARAMETERS[name] ?? NAME])),
    querystring: toJsonSchema(z.object({ ...query, ...COMMON_QUERY })),
    headers: describeObject(headers.map((name) => [name, z.string().describe(HEADERS[name]).optional()])),
    ...(body && { body: { ...withNullableFields(toJsonSchema(z.strictObject(body))), example } }),
    ...(takes && { body: { content: CONTENTS[takes] } }),
    response: {
      200: success,
      ...(result === 'file' && { 206: { ...success, description: 'The requested range.' } }),
      ...(hasEtag && method === 'GET' && { 304: { description: 'The `ETag` is unchanged.', type: 'null' } }),
      default: FAILURE,
    },
  };
}

export function describeProbe(operationId: string, summary: string): FastifySchema {
  const success = { description: 'The check passed.', ...toJsonSchema(z.object({ ok: z.boolean() })) };
  return { operationId, summary, tags: ['Cluster'], security: [], response: { 200: success, default: FAILURE } };
}

/** Must run before the routes are added. */
export async function serveOpenApi(app: FastifyInstance, hasUsers: boolean): Promise<void> {
  app.addSchema({ $id: 'Problem', ...toJsonSchema(PROBLEM) });
  await app.register(swagger, {
    openapi: {
      openapi: '3.0.3',
      info: { title: 'Concord', version: '1', description: 'Jobs, locks, keys and files, replicated with Raft.' },
      servers: [{ url: '/' }],
      components: {
        securitySchemes: { secret: { type: 'http', scheme: 'bearer', description: 'A secret from `concord user`.' } },
      },
      security: [{ secret: [] }, ...(hasUsers ? [] : [{}])],
    },
    refResolver: { buildLocalReference: (schema) => String(schema['$id']) },
  });
  await app.register(swaggerUi, {
    routePrefix: '/docs',
    // The build copies the plugin's files there, because the package ships only bundles.
    baseDir: fileURLToPath(new URL('./swagger-ui', import.meta.url)),
    logo: { type: 'image/svg+xml', content: '' },
    theme: { title: 'Concord API' },
    uiConfig: { layout: 'BaseLayout' },
    staticCSP: PAGE_POLICY,
    uiHooks: {
      onRequest: ({ url }, reply, next) =>
        /^\/docs(\/(static\/)?(\w[\w.-]*)?)?(\?|$)/.test(url) ? next() : reply.callNotFound(),
    },
  });
  app.get('/openapi.json', { schema: { hide: true } }, () => app.swagger());
  app.get('/', { schema: { hide: true } }, (_, reply) => reply.redirect('/docs'));
}
