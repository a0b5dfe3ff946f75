/**
 * Generates sections of protocol/README.md and the protocol reference, preserving their hand-written descriptions.
 */

import { UNSCALED_SHARD_COUNT } from '../../../node/state-machine/scaled-limits.js';
import { encode } from '../../../protocol/encoding/codec.js';
import type { Field } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { isRetired } from '../../../protocol/schema/operations.js';
import type { LimitDeclaration } from '../../../protocol/schema/services/service.js';
import { mergeDeclarations } from '../../../protocol/schema/services/services.js';
import { hashedPart, hashName, SHARDS_DEFAULT, shardOf } from '../../../protocol/schema/shards.js';
import { ENVELOPE_FIELDS } from '../../../protocol/wire/envelope.js';
import { FrameWriter } from '../../../protocol/wire/frame.js';
import { MESSAGES, type SenderRole } from '../../../protocol/wire/messages.js';
import { groupOperationsByPage, type ListedOperation } from './operation-pages.js';
import { renderOperation } from './operation-sections.js';
import { joinBlocks, type Reference, toFileName } from './reference-pages.js';

const SENDER_LABELS: Record<SenderRole, string> = {
  both: 'either side',
  client: 'client to node',
  node: 'node to client',
  peer: 'peer to peer',
};

const SECTION_GENERATORS = {
  shards: renderShards,
  envelope: renderEnvelope,
  operations: renderOperationIndex,
  messages: (content: string) => renderMessages(content, false),
  'peer-messages': (content: string) => renderMessages(content, true),
  limits: renderLimits,
};

type WireSectionName = keyof typeof SECTION_GENERATORS;

/** The pages of the reference that contain hand-written descriptions. Each is named after its generated section. */
const DESCRIBED_PAGES = ['messages', 'peer-messages', 'limits'] as const;

const SUPERSEDED_INTRODUCTION = `## Superseded operations

Nodes still serve these operations, but a new client should send their successors.`;

/**
 * An example message in the protocol documentation: its fields as an array in text notation, and its encoded bytes in
 * hex.
 */
export interface WireExample {
  readonly arrayNotation: string;
  readonly hex: string;
}

/** Returns the text between the markers of the generated section `name`. */
export function readGeneratedSection(page: string, name: string): string {
  return splitAtMarkers(page, name)[1];
}

/** Regenerates the named sections of a page from the code, preserving hand-written text. */
export function regenerateSections(page: string, names: readonly WireSectionName[]): string {
  let updated = page;
  for (const name of names) {
    const [before, content, after] = splitAtMarkers(updated, name);
    updated = `${before}\n${SECTION_GENERATORS[name](content).trim()}\n${after}`;
  }
  return updated;
}

/** Regenerates the protocol reference from the code, preserving hand-written text. */
export function regenerateReference(existing: Reference): Reference {
  const pages = new Map<string, string>();
  for (const name of DESCRIBED_PAGES)
    pages.set(`${name}.md`, regenerateSections(existing.pages.get(`${name}.md`) ?? '', [name]));
  const printed = new Map<string, string>();
  for (const [title, operations] of groupOperationsByPage())
    pages.set(toFileName(title), renderOperationPage(title, operations, printed));
  return { index: regenerateSections(existing.index, ['envelope', 'operations']), pages };
}

/** Returns the example of each message, by message name. */
export function readMessageExamples(text: string): Map<string, WireExample> {
  const sections = ['messages', 'peer-messages'].flatMap((name) => parseSubsections(readGeneratedSection(text, name)));
  return new Map(sections.map(([name, body]) => [name, extractExample(body)]));
}

/** Extracts the single example from a text. */
export function extractExample(body: string): WireExample {
  const lines = body.split('\n');
  const arrayNotation = lines.find((line) => /^\[\d/.test(line)) ?? '';
  const hex = lines.filter((line) => /^[0-9a-f]{2}( [0-9a-f]{2})*$/.test(line)).join(' ');
  return { arrayNotation, hex: hex.replaceAll(' ', '') };
}

/** Parses the documentation's notation, which is JSON with bytes written as h'00ff'. */
export function parseNotation(notation: string): unknown {
  const json = notation.replaceAll(/h'([0-9a-f]*)'/g, '{"$hex":"$1"}');
  return JSON.parse(json, (_key, value) =>
    typeof value === 'object' && value !== null && '$hex' in value ? Buffer.from(String(value.$hex), 'hex') : value,
  );
}

function splitAtMarkers(page: string, name: string): [string, string, string] {
  const match = new RegExp(`^([^]*<!-- generated: ${name} -->)([^]*?)(<!-- end -->[^]*)$`).exec(page);
  if (!match) throw new Error(`the page has no generated section ${name}`);
  return [match[1] ?? '', match[2] ?? '', match[3] ?? ''];
}

function renderShards(content: string): string {
  const names = [...content.matchAll(/^\| `([^`]+)`/gm)].map(([, name = '']) => name);
  const rows = names.map((name) => {
    const hash = hashName(name).toString(16).padStart(8, '0');
    return renderRow(
      renderCode(name),
      renderCode(hashedPart(name)),
      renderCode(hash),
      shardOf(name, 32),
      shardOf(name, 7),
    );
  });
  return [renderTableHeader('Name', 'Hashed part', 'CRC-32', 'Shard of 32', 'Shard of 7'), ...rows].join('\n');
}

function renderEnvelope(content: string): string {
  const meanings = parseTableCells(content);
  const rows = Object.entries({ version: { typeName: '1' }, ...ENVELOPE_FIELDS }).map(([name, field]) =>
    renderRow(renderCode(name), field.typeName, meaningOf(meanings, name)),
  );
  const { arrayNotation } = extractExample(content);
  return [
    renderTableHeader('Field', 'Type', 'Meaning'),
    ...rows,
    '',
    ...renderExampleBlock(arrayNotation, encode(parseNotation(arrayNotation))),
  ].join('\n');
}

function renderOperationIndex(): string {
  const rows = [...groupOperationsByPage()].map(([title, operations]) => {
    const names = operations.filter((operation) => !isRetired(operation)).map(({ name }) => renderCode(name));
    return renderRow(`[${title}](reference/${toFileName(title)})`, names.join(', '));
  });
  return [renderTableHeader('Page', 'Operations'), ...rows].join('\n');
}

function renderOperationPage(
  title: string,
  operations: readonly ListedOperation[],
  printed: Map<string, string>,
): string {
  const render = (operation: ListedOperation) => renderOperation(operation, toFileName(title), printed);
  const current = operations.filter(({ supersededBy }) => supersededBy === undefined);
  const superseded = operations.filter(({ isStillServed }) => isStillServed);
  return joinBlocks([
    'This page is generated from the service declarations. `npm run golden` updates it.',
    `# ${title}: operations`,
    'The [wire protocol reference](../reference.md#operations) explains the notation, argument ranges, pagination and common errors.',
    ...current.flatMap(render),
    ...(superseded.length === 0 ? [] : [SUPERSEDED_INTRODUCTION, ...superseded.flatMap(render)]),
  ]);
}

function renderMessages(content: string, isPeerPage: boolean): string {
  const existing = new Map(parseSubsections(content));
  return Object.entries(MESSAGES)
    .filter(([, { sender }]) => (sender === 'peer') === isPeerPage)
    .map(([name, { number, sender, fields }]) => {
      const body = existing.get(name) ?? '';
      const meanings = parseTableCells(body);
      const description = body.split(/^(?:\||```)/m)[0]?.trim() || 'TODO';
      const rows = Object.entries<Field<unknown>>(fields).map(([field, { typeName }]) =>
        renderRow(renderCode(field), typeName, meaningOf(meanings, field)),
      );
      const { arrayNotation } = extractExample(body);
      const heading = `## ${renderCode(name)} · ${number} · ${SENDER_LABELS[sender]}`;
      const fieldTable = rows.length === 0 ? [] : [renderTableHeader('Field', 'Type', 'Meaning'), ...rows, ''];
      return [
        heading,
        '',
        description,
        '',
        ...fieldTable,
        ...renderExampleBlock(arrayNotation, encodeFrame(arrayNotation)),
      ].join('\n');
    })
    .join('\n\n');
}

function renderLimits(content: string): string {
  const meanings = parseTableCells(content);
  const rows = Object.entries(LIMITS).map(([name, value]) =>
    renderRow(renderCode(name), value.toLocaleString('en-US'), meaningOf(meanings, name)),
  );
  const serviceRows = Object.entries<LimitDeclaration>(mergeDeclarations('limits')).map(
    ([name, { value, description, isScaled }]) =>
      renderRow(renderCode(name), isScaled ? renderScaledLimit(value) : value.toLocaleString('en-US'), description),
  );
  return [renderTableHeader('Name', 'Value', 'What it limits'), ...rows, ...serviceRows].join('\n');
}

function renderScaledLimit(value: number): string {
  const scaled = (value * Math.ceil(UNSCALED_SHARD_COUNT / SHARDS_DEFAULT)).toLocaleString('en-US');
  return `${scaled} with ${SHARDS_DEFAULT} shards (${value.toLocaleString('en-US')} × capacity factor)`;
}

/** Returns the name and text of each subsection that begins with "## name". */
function parseSubsections(content: string): [string, string][] {
  return content
    .split(/^## /m)
    .slice(1)
    .map((section) => {
      const [heading = '', ...rest] = section.split('\n');
      return [heading.split(' ')[0]?.replaceAll('`', '') ?? '', rest.join('\n')];
    });
}

/** Returns the cells of every table row in a text, keyed by the row's first cell. */
function parseTableCells(content: string): Map<string, string[]> {
  const rows = content.split('\n').filter((line) => line.startsWith('| '));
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

function meaningOf(meanings: Map<string, string[]>, name: string): string {
  return meanings.get(name)?.at(-1) || 'TODO';
}

function renderTableHeader(...headers: string[]): string {
  return `${renderRow(...headers)}\n${renderRow(...headers.map(() => '---'))}`;
}

function renderRow(...values: (string | number)[]): string {
  return `| ${values.join(' | ')} |`;
}

function renderCode(text: string): string {
  return `\`${text}\``;
}

function renderExampleBlock(array: string, bytes: Buffer): string[] {
  const pairs = bytes.toString('hex').match(/../g) ?? [];
  const lines: string[] = [];
  for (let i = 0; i < pairs.length; i += 32) lines.push(pairs.slice(i, i + 32).join(' '));
  return ['```', array, ...lines, '```'];
}

function encodeFrame(array: string): Buffer {
  const writer = new FrameWriter();
  writer.add(encode(parseNotation(array)));
  return writer.take() ?? Buffer.alloc(0);
}
