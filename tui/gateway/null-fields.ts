/**
 * Typed clients send an unset field as null, so an optional field that is null counts as omitted. The validation and
 * the OpenAPI document both find those fields in the JSON Schema of a request.
 */
import type * as z from 'zod';
import { ownValue } from '../../protocol/util/records.js';

type JsonSchema = z.core.JSONSchema.JSONSchema;

const asSchema = (part: unknown) => (typeof part === 'object' ? (part as JsonSchema) : undefined);

/** Returns the schema of a declared field or of an entry of a map, and undefined for an unknown field. */
function findField({ properties = {}, additionalProperties }: JsonSchema, name: string): JsonSchema | undefined {
  return asSchema(ownValue(properties, name) ?? additionalProperties);
}

/** Null is a value of its own in a field that takes any value, which has no `type`, or that is declared nullable. */
const rejectsNull = ({ type, anyOf, nullable }: JsonSchema) => (type ?? anyOf) !== undefined && nullable !== true;

const isOmittedIfNull = (parent: JsonSchema, name: string, field: JsonSchema) =>
  rejectsNull(field) && parent.required?.includes(name) !== true;

/** Deletes each field of `input`, at any depth, that counts as omitted. `schema` has the format of OpenAPI 3.0. */
export function deleteNullFields(schema: JsonSchema, input: unknown): void {
  if (typeof input !== 'object' || input === null) return;
  if (Array.isArray(input)) {
    const items = asSchema(schema.items);
    // A longer list is rejected, and can have a million items.
    if (items !== undefined) for (const item of input.slice(0, schema.maxItems)) deleteNullFields(items, item);
  } else if (schema.type === 'object') {
    const fields = input as Record<string, unknown>;
    for (const name of Object.keys(fields)) {
      const field = findField(schema, name);
      if (field === undefined) continue;
      if (fields[name] === null && isOmittedIfNull(schema, name, field)) delete fields[name];
      else deleteNullFields(field, fields[name]);
    }
  }
}

/** In OpenAPI 3.0.3, `nullable` does not extend an `enum`, and applies only beside a `type`. */
function allowNull({ anyOf: [first, ...others] = [], enum: choices }: JsonSchema): JsonSchema {
  if (first !== undefined) return { anyOf: [{ ...first, ...allowNull(first) }, ...others] };
  return { nullable: true, ...(choices && { enum: [...choices, null] }) };
}

/** Returns a copy of `schema` that allows null wherever `deleteNullFields` deletes it. */
export function withNullableFields(schema: JsonSchema): JsonSchema {
  const describe = (name: string, field: JsonSchema): JsonSchema => ({
    ...withNullableFields(field),
    ...(isOmittedIfNull(schema, name, field) && allowNull(field)),
  });
  const [items, entry] = [asSchema(schema.items), asSchema(schema.additionalProperties)];
  const fields = Object.entries(schema.properties ?? {});
  return {
    ...schema,
    ...(items && { items: withNullableFields(items) }),
    ...(entry && { additionalProperties: describe('', entry) }),
    ...(schema.properties && {
      properties: Object.fromEntries(fields.map(([name, field]) => [name, describe(name, field as JsonSchema)])),
    }),
  };
}
