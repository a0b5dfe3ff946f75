/** Makes one typing mistake at a time in valid files, and checks that it gives one error, at its line. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import fc from 'fast-check';
import { parse } from 'yaml';
import { readConfig } from '../../../../node/config/config.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { findNamedCluster } from '../../../../tui/config/named-clusters.js';
import { parseConfig } from '../../../../tui/supervisor/config.js';
import { parseBatch } from '../../../../tui/tools/batch/read.js';

interface ReportedError {
  readonly line: number;
  readonly message: string;
}

interface SampleFile {
  readonly name: string;
  readonly text: string;
  read(text: string): unknown;
}

/** A mistake that is made by replacing the first match in a line, and the correction that its error must contain. */
type Mistake = readonly [title: string, pattern: RegExp, replacement: string, correction: RegExp];

const YAML_MISTAKES: readonly Mistake[] = [
  ['one space too many', /^/, ' ', /indent this line by \d+ spaces?, not/],
  ['one space too few', /^ /, '', /indent this line by \d+ spaces?, not/],
  ['a tab as indentation', /^ +/, '\t', /tabs? /],
  ['no space after a hyphen', /^( *)- /, '$1-', /write `- /],
  ['a missing hyphen', /^( *)- /, '$1  ', /write `- /],
  ['a hyphen before an option', /^( *) {2}(?=expect|within|capture)/, '$1- ', /no hyphen/],
  ['no space after a colon', /^( *(?:- )?\w+): /, '$1:', /write `.*: /],
  ['a missing colon', /^( *(?:- )?\w+):(?!\d)/, '$1', /write `.*:/],
  ['an equals sign for a colon', /^( *(?:- )?\w+): /, '$1 = ', /write `.*: /],
  ['a missing `run`', /- run: (?=\w)/, '- ', /write `- run: /],
  ['an unclosed quote', /^( *\w+: (?:.*: )?"[^"]*)"/, '$1', /closing quote/],
  ['an unclosed brace', /(: \{ .*) \}$/, '$1', /closing brace/],
  ['typographic quotes', /: "([^"]*\$\{[^"]*|[\d.:]+)"/, ': “$1”', /typographic/],
  ['an unquoted variable in braces', /(\{ .*: )"(\$\{\w+\})"/, '$1$2', /needs quotes/],
  ['an unquoted command with a colon', /^( *- (?:run: )?)'(.*: .*)'$/, '$1$2', /write `- (run: )?'/],
  [
    'a misspelled key',
    /^( *(?:- )?)(?=(?:steps|clients|vars|expect|capture|within|finally|version|temp|count|listen|cert|cluster|secret_file):)(\w)(\w)(\w)/,
    '$1$2$4$3',
    /did you mean/,
  ],
  ['a duplicate key', /^( *(?:within|version|repeat|data): .*)$/, '$1\n$1', /duplicate key/],
  ['a misspelled variable', /^([^#]*\$\{\w\w\w)(\w)(\w*\})/, '$1$2$2$3', /did you mean/],
  [
    'a misspelled command',
    /^( *- (?:run: )?)(?=enqueue|dequeue|acquire|produce|groups)(\w)(\w)(\w)/,
    '$1$2$4$3',
    /did you mean/,
  ],
  ['a duration without a unit', /^( *(?:- )?(?:within|sleep|ttl|pace|patience): \d+)m?s$/, '$1', /add a unit|such as/],
  ['the name of the program', /^( *- (?:run: )?)(?=\w+[ (])/, '$1concord ', /without "concord"/],
];

const JSON_MISTAKES: readonly Mistake[] = [
  ['a missing comma', /,$/, '', /comma is missing/],
  ['an unclosed quote', /"(,?)$/, '$1', /closing quote/],
  ['a missing colon', /": /, '" ', /colon/],
];

const PLAIN_MISTAKES: readonly Mistake[] = [
  ['a shell prompt', /^(?=\w)/, '$ concord ', /without "\$ concord"/],
  ['a misspelled flag', /--wait/, '--wiat', /did you mean --wait/],
  ['an unclosed quote', /"mail"/, '"mail', /quote/],
  ['a missing colon', /(?<=^ {2}id): 1/, ' 1', /expected/],
];

describe('one mistake in a file', () => {
  const directory = mkdtempSync(join(tmpdir(), 'file-mistakes-'));
  after(() => rmSync(directory, { recursive: true }));

  const save = (text: string) => {
    writeFileSync(join(directory, 'file.yaml'), text);
    return join(directory, 'file.yaml');
  };
  const batchOf = (name: string, text = readFileSync(name, 'utf8')): SampleFile => ({
    name,
    text,
    read: (edited) => parseBatch(edited, name, { set: new Map() }),
  });
  const batches = ['configs/batches', 'configs/drills'].flatMap((folder) =>
    readdirSync(folder).flatMap((name) => (name.endsWith('.yaml') ? batchOf(join(folder, name)) : [])),
  );
  const settings: SampleFile[] = [
    {
      name: 'local.yaml',
      text: readFileSync('configs/local.yaml', 'utf8'),
      read: (text) => parseConfig(text, '/c.yaml'),
    },
    {
      name: 'node.yaml',
      text: readFileSync('configs/node.example.yaml', 'utf8'),
      read: (text) => readConfig(['--config', save(text)], '1'),
    },
    {
      name: 'clusters.yaml',
      text: 'prod:\n  nodes:\n    - a:1\n    - b:1\n    - c:1\n  secret_file: prod.secret\nstage: a:1,b:1\n',
      read: (text) => findNamedCluster('prod', save(text)),
    },
  ];
  const json = batchOf('b.json', JSON.stringify(parse(readFileSync('configs/batches/work.yaml', 'utf8')), null, 2));
  const plain = batchOf('b.txt', 'size\nenqueue {\n  kind: "mail",\n\n  id: 1\n}\ndequeue --wait 5s\n');

  function errorsOf({ read }: SampleFile, text: string): readonly ReportedError[] {
    try {
      read(text);
      return [];
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      const mistakes = error.details['mistakes'] as ReportedError[] | undefined;
      const parts = error.message.split(/; (?=\/)/);
      return mistakes ?? parts.map((message) => ({ line: Number(/, line (\d+)/.exec(message)?.[1]), message }));
    }
  }

  for (const [kind, files, mistakes] of [
    ['a batch or drill', batches, YAML_MISTAKES],
    ['a settings file', settings, YAML_MISTAKES],
    ['a JSON batch', [json], JSON_MISTAKES],
    ['a plain-text batch', [plain], PLAIN_MISTAKES],
  ] as const)
    for (const [title, pattern, replacement, correction] of mistakes) {
      const places = files.flatMap((file) =>
        file.text
          .split('\n')
          .flatMap((line, index) => (/^\s*(#|$)/.test(line) || !pattern.test(line) ? [] : { file, index })),
      );
      if (places.length === 0) continue;
      it(`reports ${title} in ${kind} once, at its line, with the correction`, () => {
        const property = (place: number) => {
          const { file, index } = places[place] as (typeof places)[number];
          const lines = file.text.split('\n');
          const typed = (lines[index] ?? '').replace(pattern, replacement);
          const errors = errorsOf(file, lines.with(index, typed).join('\n'));
          // Some edits leave a valid file, such as another indentation of the only item of a list.
          if (errors.length === 0) return;
          const line = index + typed.split('\n').length;
          const context = `${file.name}:${line}: ${typed}\n${JSON.stringify(errors)}`;
          expect(
            errors.map((error) => error.line),
            context,
          ).to.deep.equal([line]);
          expect(errors[0]?.message, context).to.match(correction);
        };
        fc.assert(fc.property(fc.nat(places.length - 1), property), {
          numRuns: Math.min(8, 2 * places.length),
          endOnFailure: true,
        });
      });
    }
});
