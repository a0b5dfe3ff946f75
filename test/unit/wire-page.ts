/** Generates parts of protocol/README.md and protocol/docs/reference.md, and keeps their hand-written descriptions. */
import { encode } from '../../protocol/codec.js';
import { ENVELOPE_FIELDS } from '../../protocol/envelope.js';
import type { Field } from '../../protocol/fields.js';
import { FrameWriter } from '../../protocol/frame.js';
import { LIMITS } from '../../protocol/limits.js';
import { MESSAGES, type SenderRole } from '../../protocol/messages.js';
import type { LimitDeclaration, ServiceDeclaration } from '../../protocol/services/service.js';
import { mergeDeclarations, SERVICES } from '../../protocol/services/services.js';
import { hashedPart, hashName, shardOf } from '../../protocol/shards.js';

const SENDERS: Record<SenderRole, string> = {
  both: 'either side',
  client: 'client to node',
  node: 'node to client',
  peer: 'peer to peer',
};

/** Which group serves the operations of a service. */
const HOMES: Record<ServiceDeclaration['home'], string> = { c: '`c`', shard: 'shard', any: 'any' };

const TYPES_BY_MAX = new Map([
  [0xffff_ffff, 'u32'],
  [Number.MAX_SAFE_INTEGER, 'u53'],
]);

const PARTS = { shards, envelope, operations, messages, limits };

export type PartName = keyof typeof PARTS;

/** An example on the page: the array as written, and the bytes beneath it. */
export interface Example {
  readonly array: string;
  readonly hex: string;
}

/** What stands between the marks of that name. */
export function part(page: string, name: string): string {
  return split(page, name)[1];
}

/** The page with the named parts as the code has them; what people wrote there is kept. */
export function renew(page: string, names: readonly PartName[]): string {
  let renewed = page;
  for (const name of names) {
    const [before, inside, after] = split(renewed, name);
    renewed = `${before}\n${PARTS[name](inside).trim()}\n${after}`;
  }
  return renewed;
}

/** The example of each message, by name. */
export function messageExamples(page: string): Map<string, Example> {
  return new Map(sections(part(page, 'messages')).map(([name, body]) => [name, exampleIn(body)]));
}

/** The one example in a text. */
export function exampleIn(body: string): Example {
  const lines = body.split('\n');
  const array = lines.find((line) => /^\[\d/.test(line)) ?? '';
  const hex = lines.filter((line) => /^[0-9a-f]{2}( [0-9a-f]{2})*$/.test(line)).join(' ');
  return { array, hex: hex.replaceAll(' ', '') };
}

/** The value that the page's notation stands for: JSON with bytes as h'00ff'. */
export function readNotation(notation: string): unknown {
  const json = notation.replaceAll(/h'([0-9a-f]*)'/g, '{"$hex":"$1"}');
  return JSON.parse(json, (_key, value) =>
    typeof value === 'object' && value !== null && '$hex' in value ? Buffer.from(String(value.$hex), 'hex') : value,
  );
}

function split(page: string, name: string): [string, string, string] {
  const match = new RegExp(`^([^]*<!-- generated: ${name} -->)([^]*?)(<!-- end -->[^]*)$`).exec(page);
  if (!match) throw new Error(`the page has no generated section ${name}`);
  return [match[1] ?? '', match[2] ?? '', match[3] ?? ''];
}

function shards(inside: string): string {
  const names = [...inside.matchAll(/^\| `([^`]+)`/gm)].map(([, name = '']) => name);
  const rows = names.map((name) => {
    const hash = hashName(name).toString(16).padStart(8, '0');
    return row(code(name), code(hashedPart(name)), code(hash), shardOf(name, 32), shardOf(name, 7));
  });
  return [table('Name', 'Hashed part', 'CRC-32', 'Shard of 32', 'Shard of 7'), ...rows].join('\n');
}

function envelope(inside: string): string {
  const meanings = cells(inside);
  const rows = Object.entries({ version: { typeName: '1' }, ...ENVELOPE_FIELDS }).map(([name, field]) =>
    row(code(name), field.typeName, meaningIn(meanings, name)),
  );
  const { array } = exampleIn(inside);
  return [table('Field', 'Type', 'Meaning'), ...rows, '', ...block(array, encode(readNotation(array)))].join('\n');
}

function operations(): string {
  const rows = SERVICES.flatMap(({ home, operations }: ServiceDeclaration) =>
    Object.entries(operations).map(([name, { number, form, argument, result, meaning }]) =>
      row(code(name), number, form, HOMES[home], code(withBounds(argument)), code(result.typeName), meaning),
    ),
  );
  return [table('Operation', 'Number', 'Form', 'Group', 'Argument', 'Result', 'Meaning'), ...rows].join('\n');
}

/** The type of an argument, with the name and range of each number and encoded value. */
function withBounds({ typeName, shape, bound }: Field<unknown>): string {
  if (bound?.kind === 'value') {
    const rule = bound.decoded_max > 0 ? ` (valid MessagePack if at most ${bound.decoded_max})` : '';
    return typeName === bound.name ? typeName : `${bound.name}: ${typeName}${rule}`;
  }
  if (bound !== undefined) {
    const { name, min, max, note } = bound;
    const type = TYPES_BY_MAX.get(max);
    const range = min === 0 && type !== undefined ? type : `${min} to ${max}`;
    return `${name}: ${shape?.kind === 'text' ? 'text of ' : ''}${range}${note ? ` (${note})` : ''}`;
  }
  switch (shape?.kind) {
    case 'orNull':
      return `${withBounds(shape.field)} or null`;
    case 'either':
      return shape.items.map(withBounds).join(' or ');
    case 'list':
      return `list of ${withBounds(shape.item)}, up to ${shape.max}`;
    case 'tuple':
      return `[${shape.items.map(withBounds).join(', ')}]`;
    default:
      return typeName;
  }
}

function messages(inside: string): string {
  const written = new Map(sections(inside));
  return Object.entries(MESSAGES)
    .map(([name, { number, sender, fields }]) => {
      const body = written.get(name) ?? '';
      const meanings = cells(body);
      const said = /^[A-Z].*(\n.+)*/m.exec(body)?.[0] ?? 'TODO';
      const rows = Object.entries<Field<unknown>>(fields).map(([field, { typeName }]) =>
        row(code(field), typeName, meaningIn(meanings, field)),
      );
      const { array } = exampleIn(body);
      const head = `### ${code(name)} · ${number} · ${SENDERS[sender]}`;
      const fieldTable = rows.length === 0 ? [] : [table('Field', 'Type', 'Meaning'), ...rows, ''];
      return [head, '', said, '', ...fieldTable, ...block(array, frame(array))].join('\n');
    })
    .join('\n\n');
}

function limits(inside: string): string {
  const meanings = cells(inside);
  const rows = Object.entries(LIMITS).map(([name, value]) =>
    row(code(name), value.toLocaleString('en-US'), meaningIn(meanings, name)),
  );
  const ofServices = Object.entries<LimitDeclaration>(mergeDeclarations('limits')).map(([name, { value, meaning }]) =>
    row(code(name), value.toLocaleString('en-US'), meaning),
  );
  return [table('Name', 'Value', 'What it limits'), ...rows, ...ofServices].join('\n');
}

/** [name, text] of each section that begins with "### name". */
function sections(inside: string): [string, string][] {
  return inside
    .split(/^### /m)
    .slice(1)
    .map((section) => {
      const [head = '', ...rest] = section.split('\n');
      return [head.split(' ')[0]?.replaceAll('`', '') ?? '', rest.join('\n')];
    });
}

/** The cells of every row of the tables in a text, by the name in the first one. */
function cells(inside: string): Map<string, string[]> {
  const rows = inside.split('\n').filter((line) => line.startsWith('| '));
  return new Map(
    rows.map((line) => {
      const [name = '', ...rest] = line
        .slice(1, line.lastIndexOf('|'))
        .split('|')
        .map((cell) => cell.trim());
      return [name.replaceAll('`', ''), rest];
    }),
  );
}

function meaningIn(meanings: Map<string, string[]>, name: string): string {
  return meanings.get(name)?.at(-1) || 'TODO';
}

function table(...heads: string[]): string {
  return `${row(...heads)}\n${row(...heads.map(() => '---'))}`;
}

function row(...values: (string | number)[]): string {
  return `| ${values.join(' | ')} |`;
}

function code(text: string): string {
  return `\`${text}\``;
}

function block(array: string, bytes: Buffer): string[] {
  const pairs = bytes.toString('hex').match(/../g) ?? [];
  const lines: string[] = [];
  for (let i = 0; i < pairs.length; i += 32) lines.push(pairs.slice(i, i + 32).join(' '));
  return ['```', array, ...lines, '```'];
}

function frame(array: string): Buffer {
  const writer = new FrameWriter();
  writer.add(encode(readNotation(array)));
  return writer.take() ?? Buffer.alloc(0);
}
