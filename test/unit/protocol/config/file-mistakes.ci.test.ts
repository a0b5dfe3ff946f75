/** Makes one typing mistake in a valid file, and checks that an error names its line and cause. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { readConfig } from '../../../../node/process/config/config.js';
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

/** A mistake that is made by replacing the first match in a line, and the cause that its error must name. */
type Mistake = readonly [title: string, pattern: RegExp, replacement: string, cause: RegExp];

const YAML_MISTAKES: readonly Mistake[] = [
  [
    'one space too many before an option',
    /^(?= +(?:expect|capture|within|secret_file):)/,
    ' ',
    /indentation|same column|indicator/,
  ],
  ['a tab as indentation', /^ +/, '\t', /Tabs|indent/],
  ['a no-break space as indentation', /^ /, '\u00A0', /no-break space/],
  ['a no-break space after a colon', /^( *(?:- )?\w+): /, '$1:\u00A0', /no-break space/],
  ['no space after a colon', /^( *(?:expect|within|listen|data|temp)): (?!\{)/, '$1:', /key: value|map values/],
  ['an unclosed quote', /^( *\w+: (?:.*: )?"[^"]*)"(?=[^"]*$)/, '$1', /closing (quote|" is missing)/],
  ['an unclosed brace', /(: \{ .*) \}$/, '$1', /closing \} is missing/],
  ['typographic quotes', /^( *\w+: (?:\{.*: )?)"([^"]*)"/, '$1“$2”', /typographic/],
  ['an unquoted variable in braces', /(\{ .*: )"(\$\{\w+\})"/, '$1$2', /put quotes/],
  ['an unquoted command with a colon', /^( *- (?:run: )?)'(.*: .*)'$/, '$1$2', /put quotes/],
  [
    'a misspelled key',
    /^( *(?:- )?)(?=(?:steps|clients|vars|expect|capture|within|finally|version|temp|count|listen|cert|cluster|secret_file):)(\w)(\w)(\w)/,
    '$1$2$4$3',
    /did you mean|use nodes or secret_file/,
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

const JSON_MISTAKES: readonly Mistake[] = [['an unclosed quote', /(: ".*)"(,?)$/, '$1$2', /closing " is missing/]];

const PLAIN_MISTAKES: readonly Mistake[] = [
  ['a shell prompt', /^(?=\w)/, '$ concord ', /without "\$ concord"/],
  ['a misspelled flag', /--wait/, '--wiat', /did you mean --wait/],
  ['an unclosed quote', /"mail"/, '"mail', /quote/],
  ['a missing colon', /(?<=^ {2}id): 1/, ' 1', /expected/],
];

const PLACES_MAX = 24;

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
    for (const [title, pattern, replacement, cause] of mistakes) {
      const places = files.flatMap((file) =>
        file.text
          .split('\n')
          .flatMap((line, index) => (/^\s*(#|$)/.test(line) || !pattern.test(line) ? [] : { file, index })),
      );
      if (places.length === 0) continue;
      it(`reports the line and cause of ${title} in ${kind}`, () => {
        const stride = Math.ceil(places.length / PLACES_MAX);
        for (const { file, index } of places.filter((_, i) => i % stride === 0)) {
          const lines = file.text.split('\n');
          const typed = (lines[index] ?? '').replace(pattern, replacement);
          const errors = errorsOf(file, lines.with(index, typed).join('\n'));
          const line = index + typed.split('\n').length;
          const error = errors.find((other) => other.line === line || other.message.includes(` to ${line}: `));
          expect(error?.message, `${file.name}:${line}: ${typed}\n${JSON.stringify(errors)}`).to.match(cause);
        }
      });
    }
});
