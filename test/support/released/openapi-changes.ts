/** Compares two OpenAPI documents from the view of a client that was written for the released one. */

export interface Schema {
  readonly $ref?: string;
  readonly type?: string;
  readonly enum?: readonly unknown[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  readonly items?: Schema;
  readonly anyOf?: readonly Schema[];
  readonly additionalProperties?: Schema | boolean;
}

type Content = Readonly<Record<string, { readonly schema?: Schema }>>;

export interface Operation {
  readonly operationId: string;
  readonly parameters?: readonly { name: string; in: string; required?: boolean; schema?: Schema }[];
  readonly requestBody?: { readonly required?: boolean; readonly content: Content };
  readonly responses: Readonly<Record<string, { readonly content?: Content; readonly headers?: Content }>>;
}

export interface OpenApiDocument {
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components?: { readonly schemas?: Readonly<Record<string, Schema>> };
}

/** A part of the API, such as an operation, a status, a field or a field's type. */
interface Element {
  readonly name: string;
  readonly parent: string;
  /** Set if the client must send the element, or the gateway always does. */
  readonly requiredOf: 'client' | 'gateway' | undefined;
}

/** Returns one sentence for each change that can break a client of `released`. Optional additions are not reported. */
export function findBreakingChanges(released: OpenApiDocument, current: OpenApiDocument): string[] {
  const [before, after] = [listElements(released), listElements(current)];
  const changes: string[] = [];
  for (const { name, parent, requiredOf } of before.values()) {
    if (!after.has(name)) {
      if (parent === '' || after.has(parent)) changes.push(`${name} is missing`);
    } else if (requiredOf === 'gateway' && after.get(name)?.requiredOf === undefined)
      changes.push(`${name} has become optional`);
  }
  // A new operation or a new optional object can require inputs, because a released client does not use it.
  for (const { name, parent, requiredOf } of after.values())
    if (requiredOf === 'client' && before.has(parent) && before.get(name)?.requiredOf === undefined)
      changes.push(`${name} has become required`);
  return changes;
}

function listElements({ paths, components }: OpenApiDocument): Map<string, Element> {
  const elements = new Map<string, Element>();

  function add(parent: string, part: string, requiredOf?: Element['requiredOf']): string {
    const name = parent === '' ? part : `${parent} > ${part}`;
    elements.set(name, { name, parent, requiredOf });
    return name;
  }

  function addSchema(parent: string, schema: Schema | undefined, sender: 'client' | 'gateway'): void {
    if (schema === undefined) return;
    const { $ref, type, properties = {}, required = [], items, additionalProperties } = schema;
    if ($ref !== undefined) addSchema(parent, components?.schemas?.[$ref.split('/').at(-1) ?? ''], sender);
    // A client can send any alternative, but would not expect a new one in a response.
    if (sender === 'client') for (const alternative of schema.anyOf ?? []) addSchema(parent, alternative, sender);
    if (type !== undefined) add(parent, `type ${type}`);
    for (const value of schema.enum ?? []) add(parent, `value ${value}`);
    for (const [name, field] of Object.entries(properties))
      addSchema(add(parent, `field ${name}`, required.includes(name) ? sender : undefined), field, sender);
    if (items !== undefined) addSchema(add(parent, 'items'), items, sender);
    if (typeof additionalProperties === 'object') addSchema(add(parent, 'values'), additionalProperties, sender);
  }

  function addContent(parent: string, content: Content | undefined, sender: 'client' | 'gateway'): void {
    for (const [name, { schema }] of Object.entries(content ?? {})) addSchema(add(parent, name), schema, sender);
  }

  for (const [path, operations] of Object.entries(paths))
    for (const [method, { operationId, parameters = [], requestBody, responses }] of Object.entries(operations)) {
      const operation = add('', `${operationId} (${method.toUpperCase()} ${path})`);
      for (const { name, in: place, required, schema } of parameters)
        addSchema(add(operation, `${place} parameter ${name}`, required ? 'client' : undefined), schema, 'client');
      if (requestBody !== undefined)
        addContent(add(operation, 'body', requestBody.required ? 'client' : undefined), requestBody.content, 'client');
      for (const [status, { content, headers }] of Object.entries(responses)) {
        const response = add(operation, `status ${status}`);
        addContent(response, content, 'gateway');
        addContent(response, headers, 'gateway');
      }
    }
  return elements;
}
