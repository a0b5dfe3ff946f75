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
import { cliHint } from '../../../../tui/commands/runtime/error-hints.js';
import { errorReply, successReply } from '../../../../tui/commands/runtime/execute.js';
import { renderText } from '../../../../tui/commands/runtime/render.js';
import { summarizeReply } from '../../../../tui/commands/runtime/reply-presentation.js';
import { adaptExample, createPlace } from '../../../../tui/commands/runtime/suggestions.js';
import {
  AdviceError,
  advice,
  type CommandPlace,
  markRemedy,
  suggest,
  suggestInShell,
} from '../../../../tui/syntax/advice.js';

const PROMPT: CommandPlace = createPlace({ clusterOptions: ['--data', '/my data'] });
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
    if (
      (place.kind === 'prompt' && !command.startsWith('concord ')) ||
      text.includes(`\`${command}\` (at the prompt)`)
    ) {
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

function readSources(): string {
  return ['tui/commands/definitions', 'tui/health', 'tui/connection']
    .flatMap((folder) => readdirSync(folder, { encoding: 'utf8', recursive: true }).map((name) => join(folder, name)))
    .filter((path) => path.endsWith('.ts'))
    .map((path) => readFileSync(path, 'utf8'))
    .join('\n')
    .replace(/\$\{(?:id|node|formatValue\(\w+\))\}/g, 'n1');
}

describe('suggested commands', () => {
  const hintFor = (code: ErrorCode, line: string, place: CommandPlace) => {
    return errorReply(line, new ConcordError(code), null, place, parseCommand(line)).error?.hint ?? '';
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
      const commands = [...readSources().matchAll(/\bsuggest\(['`]([^'`$<]+)['`]\)/g)].map(
        ([, command = '']) => command,
      );
      expect(commands).to.have.length.above(20);
      for (const command of commands) {
        expect(() => parseCommand(command), command).not.to.throw();
        expectTypeable(place.render(suggest(command)), place);
      }
    });
  }

  it('writes each example of the help for a shell without changing its meaning', () => {
    for (const [name, { examples }] of listCommands()) {
      if (getCommandDefinition(name).isScreenOnly) continue;
      for (const example of examples) {
        const adapted = adaptExample(example, name, 'shell');
        if (adapted === `concord> ${example}`) continue;
        const [, ...words] = splitShellWords(adapted);
        const [typed, expected] = [parseCommand(joinShellArguments(words)), parseCommand(example)];
        expect([typed.arguments, typed.flags], example).to.deep.equal([expected.arguments, expected.flags]);
      }
    }
  });

  it('refers a shell to the prompt for a command whose effect ends with its session', () => {
    expect(SHELL.render(suggest('acquire a'))).to.equal('`acquire a` (at the prompt)');
    expect(adaptExample('try a', 'try', 'shell')).to.equal('concord> try a');
    expect(adaptExample('try a --min-hold 1m', 'try', 'shell')).to.equal('concord try a --min-hold 1m');
  });

  it('fills in the name that the user typed, quoted for the place', () => {
    expect(hintFor('WOULD_BLOCK', 'acquire "a b"', PROMPT)).to.contain('`lock "a b"`');
    expect(hintFor('WOULD_BLOCK', 'acquire "a b"', SHELL)).to.contain(`\`concord lock '"a b"' --data '/my data'\``);
    expect(hintFor('WOULD_BLOCK', 'sem pool acquire', PROMPT)).to.contain('`sem pool`');
  });

  it('names the unavailable lock if the command requested several', () => {
    const error = new ConcordError('WOULD_BLOCK', 'b is held', { details: { lock: 'b' } });
    expect(cliHint(error, PROMPT, parseCommand('try a b'))).to.contain('`lock b`');
  });

  it('offers no control of local nodes for a cluster that is reached by its address', () => {
    expect(hintFor('NOT_RUNNING', 'stop n2', PROMPT)).to.contain('`start n2`');
    for (const code of ['NOT_RUNNING', 'FAULTS_OFF'] as const)
      expect(hintFor(code, 'stop n2', REMOTE_SHELL)).not.to.match(/concord (?:start|up|down)/);
  });

  it('refers a read-only prompt to a shell for a change', () => {
    expect(
      createPlace({ ...PROMPT, isReadonly: true }).render(advice`run ${suggest('heal')}, then ${suggest('health')}`),
    ).to.equal("run `concord heal --data '/my data'` (in a shell), then `health`");
  });

  it('marks every command that the sources ask the user to run', () => {
    const unmarked = readSources().match(/\b[Rr]un \\?`[a-z][^`\\]*/g) ?? [];
    expect(unmarked.flatMap((text) => extractCommands(`${text}\``))).to.deep.equal([]);
  });

  it('puts the options of the cluster before the program of `with-lock`', () => {
    expect(REMOTE_SHELL.render(suggestInShell('with-lock a -- make'))).to.equal(
      '`concord with-lock a --connect prod -- make`',
    );
  });

  it('adapts the command in the error of a file compaction', () => {
    const error = markRemedy('the chunks in use could not be listed: run `repair`');
    expect(REMOTE_SHELL.render(error)).to.contain('`concord repair --connect prod`');
  });

  it("adapts the commands in a node's remedy, also for a name with backticks", () => {
    const remedy = markRemedy('`purge` jobs, or use `queue <name> set max-bytes=<n>`', '"`queues` $&"');
    expect(REMOTE_SHELL.render(remedy)).to.equal(
      '`purge` jobs, or use `concord queue \'"`queues` $&"\' set max-bytes=<n> --connect prod`',
    );
  });
});

describe("users' text that looks like a suggested command", () => {
  const TEXT = 'UPDATE `users`; run `concord heal`, `lock LOCK` and `delay_ms`';

  for (const place of [SHELL, createPlace({ ...PROMPT, isReadonly: true })]) {
    it(`stays unchanged in an error for a ${place.kind}`, () => {
      const errorOf = (error: Error) => errorReply('', error, null, place, parseCommand('produce jobs 1')).error;
      expect(errorOf(new ConcordError('INVALID', TEXT))?.message).to.equal(TEXT);
      const marked = errorOf(new AdviceError('NOT_FOUND', advice`${TEXT}: ${suggest('heal')}`, { hint: TEXT }));
      expect(marked?.message).to.contain(`${TEXT}: \`concord heal --data`);
      expect(marked?.hint).to.equal(TEXT);
    });

    it(`stays unchanged in a report, a note and a summary for a ${place.kind}`, () => {
      const outcome = { result: { healthy: false, problems: [TEXT] }, notes: [TEXT], summary: TEXT };
      const reply = { ...successReply('health', outcome, null, place), parsed: parseCommand('health'), place };
      expect(renderText(reply, 'health')).to.contain(TEXT);
      expect([reply.notes, summarizeReply(reply)]).to.deep.equal([[TEXT], TEXT]);
    });
  }
});
