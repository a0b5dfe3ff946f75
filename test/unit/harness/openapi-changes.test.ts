import { expect } from 'chai';
import { findBreakingChanges, type Operation, type Schema } from '../../support/released/openapi-changes.js';

const TEXT = { type: 'string' };
const WAIT = { name: 'wait', in: 'query' };
const json = (schema: Schema) => ({ content: { 'application/json': { schema } } });
const object = (properties: Record<string, Schema>, ...required: string[]) => ({ properties, required });
const body = (schema: Schema) => ({ requestBody: json(schema) });
const RESULT = json({ $ref: '#/components/schemas/Result' });
const RELEASED: Operation = {
  operationId: 'add',
  parameters: [WAIT],
  ...body(object({ mode: { enum: ['a', 'b'] } })),
  responses: { 200: RESULT, 304: {} },
};

function createDocument(change: Partial<Operation> = {}, job: Schema = object({ id: TEXT }, 'id')) {
  return {
    paths: { '/jobs': { post: { ...RELEASED, ...change } } },
    components: { schemas: { Result: { items: job } } },
  };
}

describe('findBreakingChanges', () => {
  const MODE = { mode: { enum: ['a', 'b'] } };
  const BREAKS = {
    'add (POST /jobs) is missing': createDocument({ operationId: 'create' }),
    'query parameter wait is missing': createDocument({ parameters: [] }),
    'query parameter wait has become required': createDocument({ parameters: [{ ...WAIT, required: true }] }),
    'header parameter key has become required': createDocument({
      parameters: [WAIT, { name: 'key', in: 'header', required: true }],
    }),
    'body has become required': createDocument({ requestBody: { ...json(object(MODE)), required: true } }),
    'field mode > value a is missing': createDocument(body(object({ mode: { anyOf: [{ enum: ['b'] }] } }))),
    'field mode is missing': createDocument(body(object({}))),
    'field mode > value b is missing': createDocument(body(object({ mode: { enum: ['a'] } }))),
    'field owner has become required': createDocument(body(object({ ...MODE, owner: TEXT }, 'owner'))),
    'status 304 is missing': createDocument({ responses: { 200: RESULT } }),
    'items > field id is missing': createDocument({}, object({})),
    'items > field id has become optional': createDocument({}, object({ id: TEXT })),
    'field id > type string is missing': createDocument({}, object({ id: { type: 'integer' } }, 'id')),
  };

  for (const [change, document] of Object.entries(BREAKS))
    it(`reports that ${change}`, () => {
      const changes = findBreakingChanges(createDocument(), document);
      expect(changes.map((text) => text.slice(-change.length))).to.deep.equal([change]);
    });

  it('allows new operations, statuses, response fields and optional inputs', () => {
    const additions = {
      parameters: [WAIT, { name: 'key', in: 'header' }],
      ...body(object({ mode: { enum: ['a', 'b', 'c'] }, retry: object({ count: TEXT }, 'count') })),
      responses: { ...RELEASED.responses, 206: RESULT },
    };
    const { paths, components } = createDocument(additions, object({ id: TEXT, state: TEXT }, 'id', 'state'));
    const remove = { operationId: 'remove', parameters: [{ ...WAIT, required: true }], responses: {} };
    const current = { paths: { ...paths, '/old-jobs': { delete: remove } }, components };
    expect(findBreakingChanges(createDocument(), current)).to.deep.equal([]);
  });
});
