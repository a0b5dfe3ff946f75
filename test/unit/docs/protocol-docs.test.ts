/** The protocol guide and reference match the code: tables, numbers and example bytes. UPDATE=1 regenerates them. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { CODES } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { findOperation, OPERATIONS } from '../../../protocol/schema/operations.js';
import { mergeDeclarations } from '../../../protocol/schema/services/services.js';
import { shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import { decodeEnvelope } from '../../../protocol/wire/envelope.js';
import { FrameDecoder } from '../../../protocol/wire/frame.js';
import { decodeMessage } from '../../../protocol/wire/message-codec.js';
import { MESSAGES, type MessageOf, messageFromArray, messageToArray } from '../../../protocol/wire/messages.js';
import { projectRoot } from '../../mutations/project-files.js';
import {
  extractExample,
  parseNotation,
  readGeneratedSection,
  readMessageExamples,
  regenerateReference,
  regenerateSections,
} from '../../support/docs/protocol-docs-generator.js';
import { expectReference, readReference, writeReference } from '../../support/docs/reference-pages.js';

const GENERATED_GUIDE_SECTIONS = ['shards'] as const;
const GUIDE_FILE = join(projectRoot(), 'protocol/README.md');
const REFERENCE_DIRECTORY = join(projectRoot(), 'protocol/docs/reference');

/** Splits `bytes` into frames and returns their bodies. */
function decodeFrameBodies(bytes: Buffer): Buffer[] {
  const bodies: Buffer[] = [];
  const fault = new FrameDecoder(LIMITS.frame_bytes_max).push(bytes, (body) => bodies.push(body));
  expect(fault).to.equal(null);
  return bodies;
}

describe('protocol/README.md and protocol/docs/reference.md', () => {
  let guide: string;
  let reference: string;

  before(() => {
    if (process.env['UPDATE'] === '1') {
      writeFileSync(GUIDE_FILE, regenerateSections(readFileSync(GUIDE_FILE, 'utf8'), GENERATED_GUIDE_SECTIONS));
      writeReference(REFERENCE_DIRECTORY, regenerateReference(readReference(REFERENCE_DIRECTORY)));
    }
    guide = readFileSync(GUIDE_FILE, 'utf8');
    const { index, pages } = readReference(REFERENCE_DIRECTORY);
    reference = [index, ...pages.values()].join('\n');
  });

  it('contains generated tables and examples that match the code', () => {
    expect(guide).to.equal(regenerateSections(guide, GENERATED_GUIDE_SECTIONS));
    expectReference(REFERENCE_DIRECTORY, regenerateReference(readReference(REFERENCE_DIRECTORY)));
  });

  it('has no TODO or empty table cell in the reference', () => {
    expect(reference).to.not.include('TODO');
    for (const line of reference.split('\n')) if (line.startsWith('|')) expect(line).to.not.match(/\|\s*\|/);
  });

  it('has no table cell, list item or generated paragraph of more than 60 words in the reference', () => {
    expect(reference.split(/[|\n]/).filter((text) => text.trim().split(' ').length > 60)).to.deep.equal([]);
  });

  it('lists exactly the messages, operations and limits in the code', () => {
    const names = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map((match) => match[1]);
    expect(names(reference, /^## `(\w+)`/gm)).to.have.members(Object.keys(MESSAGES));
    const operations = Object.entries(OPERATIONS);
    expect(names(reference, /^## `(\w+\.\w+)` · \d/gm)).to.have.members(
      operations.filter(([, { supersededBy }]) => supersededBy === undefined).map(([key]) => key),
    );
    expect(names(reference, /^### `(\w+\.\w+)` · \d.*\n\nSuperseded by `\w+\.\w+`/gm)).to.have.members(
      operations.filter(([, { isStillServed }]) => isStillServed).map(([key]) => key),
    );
    expect(names(readGeneratedSection(reference, 'limits'), /^\| `(\w+)`/gm)).to.deep.equal(
      Object.keys({ ...LIMITS, ...mergeDeclarations('limits') }),
    );
  });

  it('names a current operation as the successor of each superseded one', () => {
    const current = Object.entries(OPERATIONS).flatMap(([name, { supersededBy }]) => (supersededBy ? [] : name));
    for (const { supersededBy } of Object.values(OPERATIONS))
      if (supersededBy) expect(current).to.include(supersededBy);
  });

  for (const kind of Object.keys(MESSAGES))
    it(`has an example of the ${kind} message whose array and bytes convert to each other`, () => {
      const example = readMessageExamples(reference).get(kind);
      expect(example?.arrayNotation, 'an example').to.not.equal(undefined);
      const array = parseNotation(example?.arrayNotation ?? '');
      const bodies = decodeFrameBodies(Buffer.from(example?.hex ?? '', 'hex'));
      expect(bodies).to.have.length(1);
      const message = decodeMessage(bodies[0] ?? Buffer.alloc(0));
      expect(message.kind).to.equal(kind);
      expect(message).to.deep.equal(messageFromArray(array));
      expect(messageToArray(message)).to.deep.equal(array);
    });

  it('has a valid envelope example, whose bytes also appear in the example of the command message', () => {
    const example = extractExample(readGeneratedSection(reference, 'envelope'));
    const bytes = Buffer.from(example.hex, 'hex');
    expect(decode(bytes)).to.deep.equal(parseNotation(example.arrayNotation));
    const { operation, body } = decodeEnvelope(bytes);
    expect(findOperation(operation)?.name).to.equal('queue.enqueue');
    expect(OPERATIONS['queue.enqueue'].argument.check(decode(body))).to.deep.equal([encode('hi')]);
    const command = messageFromArray(
      parseNotation(readMessageExamples(reference).get('command')?.arrayNotation ?? ''),
    ) as MessageOf<'command'>;
    expect(command.envelope.toString('hex')).to.equal(example.hex);
  });

  it('shows an example conversation of valid, complete messages', () => {
    const lines = [...guide.matchAll(/^[<>] (\[.*\])(?: {2,}.*)?$/gm)].map(([, array = '']) => array);
    expect(lines.length).to.be.above(10);
    for (const line of lines) {
      let text = line;
      // The guide describes nested values as text. They are replaced by empty bytes, because only their type matters
      // here.
      for (let before = ''; before !== text;) {
        before = text;
        text = text.replace(/(?:bin|envelope) of (?:"[^"]*"|\d+|nil|\[(?:[^[\]]|\[\d*\])*\])/, "h''");
      }
      expect(messageToArray(messageFromArray(parseNotation(text))), line).to.deep.equal(parseNotation(text));
    }
  });

  it('names the correct shards for the example queues', () => {
    const [, ...stated] = /With 32 shards, `(\w+)` is in `(s\d+)` and `(\w+)` is in `(s\d+)`/.exec(guide) ?? [];
    const [first = '', , second = ''] = stated;
    expect(stated).to.deep.equal([
      first,
      shardGroupName(shardOf(first, 32)),
      second,
      shardGroupName(shardOf(second, 32)),
    ]);
  });

  it('mentions only error codes, messages and operations that exist', () => {
    const known = new Set([...Object.keys(CODES), ...Object.keys(MESSAGES), ...Object.keys(OPERATIONS)]);
    for (const [, name = ''] of (guide + reference).matchAll(/`([A-Z][A-Z]+(?:_[A-Z]+)*|[a-z]+\.[a-z]+)`/g))
      if (name !== 'UPDATE' && !name.startsWith('CLOCK_')) expect([...known], name).to.include(name);
  });
});
