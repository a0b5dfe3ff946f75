/** Tests that every command that a message suggests can be typed where the message is shown. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { CODES, ConcordError, type ErrorCode } from '../../../../protocol/errors.js';
import {
  getCommandDefinition,
  listCommands,
  resolveCommandName,
} from '../../../../tui/commands/parser/command-lookup.js';
import { needsConfirmation } from '../../../../tui/commands/parser/confirm.js';
import { joinShellArguments, parseCommand } from '../../../../tui/commands/parser/parse.js';
import { hasShellForm } from '../../../../tui/commands/parser/topics.js';
import { errorReply } from '../../../../tui/commands/runtime/execute.js';
import { adaptExample, adaptSuggestions } from '../../../../tui/commands/runtime/suggestions.js';
import { type CommandPlace, DEFAULT_PLACE, setCommandPlace } from '../../../../tui/syntax/shell-command.js';

const PROMPT: CommandPlace = { ...DEFAULT_PLACE, clusterOptions: ['--data', '/my data'] };
const SHELL: CommandPlace = { ...PROMPT, kind: 'shell' };
const REMOTE_SHELL: CommandPlace = { ...SHELL, clusterOptions: ['--connect', 'prod'], isRemote: true };

/** Splits a command as a shell does, and fails on any character that a shell would interpret. */
function splitShellWords(command: string): string[] {
  expect(command.replace(/'[^']*'|\\'/g, ''), command).to.match(/^[\w :,./=@%+-]*$/);
  const words = command.match(/(?:'[^']*'|\\'|[^\s'])+/g) ?? [];
  return words.map((word) => word.replace(/'([^']*)'|\\(')/g, '$1$2'));
}

/** Returns the texts between backticks that start with the name of the program, or of a command that is complete. */
function extractCommands(text: string): string[] {
  return [...text.matchAll(/`([^`]+)`/g)].flatMap(([, quoted = '']) => {
    const [name = '', ...args] = quoted.split(' ');
    const command = resolveCommandName(name);
    const isComplete =
      command !== undefined && (args.length > 0 || getCommandDefinition(command).arguments.length === 0);
    return isComplete || (name === 'concord' && args.length > 0) ? quoted : [];
  });
}

function expectTypeable(text: string, place: CommandPlace): void {
  for (const command of extractCommands(text)) {
    if (place.kind === 'prompt' && !command.startsWith('concord ')) {
      expect(() => parseCommand(command), text).not.to.throw();
      continue;
    }
    if (place.kind === 'prompt') expect(text).to.match(/shell/);
    const [program, ...words] = splitShellWords(command);
    expect(program, text).to.equal('concord');
    if (words[0] === 'help' || words.includes('--temp')) continue;
    expect(words.slice(-2), text).to.deep.equal(place.clusterOptions);
    if (!hasShellForm(words[0] ?? ''))
      expect(needsConfirmation(parseCommand(joinShellArguments(words.slice(0, -2)))), text).to.equal(false);
  }
}

describe('suggested commands', () => {
  afterEach(() => setCommandPlace(DEFAULT_PLACE));

  const hintFor = (code: ErrorCode, line: string, place: CommandPlace) => {
    setCommandPlace(place);
    return errorReply(line, new ConcordError(code), null, parseCommand(line)).error?.hint ?? '';
  };

  for (const [title, place] of Object.entries({
    'at the prompt': PROMPT,
    'in a shell': SHELL,
    'for a remote cluster': REMOTE_SHELL,
  })) {
    it(`gives hints that can be typed ${title}`, () => {
      for (const code of Object.keys(CODES) as ErrorCode[])
        expectTypeable(hintFor(code, `acquire "it's a $lock"`, place), place);
    });

    it(`adapts every suggestion in the sources of the commands and of the health checks ${title}`, () => {
      const files = ['tui/commands/definitions', 'tui/health', 'tui/connection'].flatMap((folder) =>
        readdirSync(folder).map((name) => join(folder, name)),
      );
      const sources = files
        .map((file) => readFileSync(file, 'utf8').replace(/\$\{(?:id|node|formatValue\(\w+\))\}/g, 'n1'))
        .join('\n');
      const suggestions = [
        ...sources.matchAll(/\b(?:[Rr]un|see|use|with|until|as in) \\?`([a-z][^`$<\\]*)\\?`/g),
      ].flatMap(([, command = '']) => extractCommands(`\`${command}\``));
      // The others are parts of a command, or have a placeholder.
      const complete = suggestions.filter(
        (command) => !/^pause \d|[A-Z]{3}|^(?:clear|rewind|panel)\b| -- /.test(command),
      );
      expect(complete).to.have.length.above(20);
      for (const command of complete) expectTypeable(adaptSuggestions(`run \`${command}\``, place), place);
    });
  }

  it('writes each example of the help for a shell without changing its meaning', () => {
    for (const [name, { examples }] of listCommands()) {
      if (getCommandDefinition(name).isScreenOnly) continue;
      for (const example of examples) {
        const [, ...words] = splitShellWords(adaptExample(example, name, SHELL));
        const [typed, expected] = [parseCommand(joinShellArguments(words)), parseCommand(example)];
        expect([typed.arguments, typed.flags], example).to.deep.equal([expected.arguments, expected.flags]);
      }
    }
  });

  it('fills in the name that the user typed, quoted for the place', () => {
    expect(hintFor('WOULD_BLOCK', 'acquire "a b"', PROMPT)).to.contain('`lock "a b"`');
    expect(hintFor('WOULD_BLOCK', 'acquire "a b"', SHELL)).to.contain(`\`concord lock '"a b"' --data '/my data'\``);
    expect(hintFor('WOULD_BLOCK', 'sem pool acquire', PROMPT)).to.contain('`sem pool`');
  });

  it('offers no control of local nodes for a cluster that is reached by its address', () => {
    expect(hintFor('NOT_RUNNING', 'stop n2', PROMPT)).to.contain('`start n2`');
    for (const code of ['NOT_RUNNING', 'FAULTS_OFF'] as const)
      expect(hintFor(code, 'stop n2', REMOTE_SHELL)).not.to.match(/concord (?:start|up|down)/);
  });

  it('refers a read-only prompt to a shell for a change', () => {
    expect(adaptSuggestions('run `heal`, then `health`', { ...PROMPT, isReadonly: true })).to.equal(
      "run `concord heal --data '/my data'` (in a shell), then `health`",
    );
  });

  it('leaves a command that a sentence only describes', () => {
    for (const text of [
      '`keys` takes a prefix',
      'an ID as listed by `peek`',
      'add workers or `purge` jobs',
      'ann lacks the permission `read all`',
    ])
      expect(adaptSuggestions(text, SHELL)).to.equal(text);
  });
});
