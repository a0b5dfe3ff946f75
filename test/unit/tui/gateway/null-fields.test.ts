/** Tests for every route that its validation and its OpenAPI operation agree on where a body can have null. */
import { expect } from 'chai';
import { describeRoute } from '../../../../tui/gateway/openapi.js';
import { ROUTES_BY_TAG } from '../../../../tui/gateway/routes/routes.js';
import { createParser } from '../../../../tui/gateway/validation.js';
import { tryOr } from '../../../../tui/platform/control-flow.js';
import type { Schema } from '../../../support/released/openapi-changes.js';

interface DocumentedField {
  readonly path: readonly (string | number)[];
  readonly schema: Schema & { readonly nullable?: boolean };
  readonly isRequired: boolean;
}

/** Lists the fields at any depth. The first item stands for a list, and the key `any` for a map. */
function listFields(parent: Schema, prefix: DocumentedField['path'] = []): DocumentedField[] {
  const { properties = {}, required = [], items, additionalProperties } = parent;
  if (items !== undefined) return listFields(items, [...prefix, 0]);
  const children = typeof additionalProperties === 'object' ? { any: additionalProperties } : properties;
  return Object.entries(children).flatMap(([name, schema]) => [
    { path: [...prefix, name], schema, isRequired: required.includes(name) },
    ...listFields(schema, [...prefix, name]),
  ]);
}

/** Returns a copy of `parent` with `value` at `path`. An undefined value removes the field. */
function withField(parent: unknown, [key, ...rest]: DocumentedField['path'], value: unknown): unknown {
  if (key === undefined) return value;
  const copy = structuredClone(parent ?? {}) as Record<string | number, unknown>;
  copy[key] = withField(copy[key], rest, value);
  return JSON.parse(JSON.stringify(copy));
}

describe("null in the gateway's request bodies", () => {
  for (const route of Object.values(ROUTES_BY_TAG).flat()) {
    if (route.body === undefined) continue;
    const parse = createParser('request body', route.body);
    const parseWith = ({ path }: DocumentedField, value: unknown) => parse(withField(route.example, path, value));
    const fields = listFields(describeRoute(route, '').body as Schema);

    it(`counts as omitted in each optional field of ${route.id}, unless the field takes any value`, () => {
      for (const field of fields.filter(({ isRequired, schema }) => !isRequired && schema.type !== undefined))
        expect(parseWith(field, null), field.path.join('.')).to.deep.equal(parseWith(field, undefined));
    });

    it(`is accepted by ${route.id} exactly where the OpenAPI document allows it`, () => {
      for (const field of fields) {
        const { type, nullable = false, enum: values = [null] } = field.schema;
        const isAllowed = type === undefined || (nullable && values.includes(null));
        const isAccepted = tryOr(() => Boolean(parseWith(field, null)), false);
        expect(isAccepted, field.path.join('.')).to.equal(isAllowed);
      }
    });
  }

  function parseBody(id: string, body: unknown) {
    const route = Object.values(ROUTES_BY_TAG)
      .flat()
      .find((candidate) => candidate.id === id);
    return createParser('request body', route?.body ?? {})(body);
  }

  it("stays a value as a job's body or result, and inside of one", () => {
    const jobs = [{ body: null }, { body: { delay_ms: null } }];
    expect(parseBody('addJobs', structuredClone({ jobs }))).to.deep.equal({ jobs });
    expect(parseBody('ackJob', { receipt: 'r', result: null })).to.deep.equal({ receipt: 'r', result: null });
  });

  it('does not hide a misspelt field or a missing job', () => {
    expect(() => parseBody('addJob', { body: 1, delay: null })).to.throw('"delay"');
    expect(() => parseBody('addJob', { body: 1, constructor: null })).to.throw('"constructor"');
    expect(() => parseBody('addJobs', { jobs: [null] })).to.throw('`jobs.0`');
  });
});
