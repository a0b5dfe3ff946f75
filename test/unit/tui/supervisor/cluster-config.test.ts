/** Tests parsing the configuration of a local cluster, and how errors are reported. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ALL_SETTINGS } from '../../../../protocol/config/settings.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { parseConfig, readConfig } from '../../../../tui/supervisor/config.js';
import { resolveConfigFile, resolveDataDirectory } from '../../../../tui/supervisor/locate.js';

const VALID_CONFIG = `version: 1
cluster: test
data: ../data/test
nodes:
  n1: 127.0.0.1:7101
  n2: '[::1]:7102'
`;

/** Returns the error message for an invalid configuration, without the file name. */
function parseErrorOf(text: string): string {
  try {
    parseConfig(text, '/c.yaml');
  } catch (error) {
    expect(error).to.be.instanceOf(ConcordError);
    const { code, message, details } = error as ConcordError;
    expect(code).to.equal('BAD_CONFIG');
    expect(details).to.have.property('file', '/c.yaml');
    return message.replace('/c.yaml, ', '');
  }
  throw new Error('the configuration was accepted');
}

describe('local cluster configuration', () => {
  it('reads the default configuration that ships with Concord', () => {
    const file = resolveConfigFile(null);
    const config = readConfig(file);
    expect(config.cluster).to.equal('local');
    expect(config.data).to.equal(join(file, '../../data/local'));
    expect(config.nodes).to.deep.equal([
      { id: 'n1', address: '127.0.0.1:7101' },
      { id: 'n2', address: '127.0.0.1:7102' },
      { id: 'n3', address: '127.0.0.1:7103' },
    ]);
    expect(config.stop_grace_ms).to.equal(5000);
    expect(config.http_offset).to.equal(10_000);
  });

  it('disables HTTP by default, because the HTTP port could belong to another cluster', () => {
    expect(parseConfig(VALID_CONFIG, '/c.yaml').http_offset).to.equal(null);
  });

  it('keeps the nodes in file order, and resolves the data directory relative to the file', () => {
    const config = parseConfig(VALID_CONFIG.replace('n1', 'z1'), '/etc/concord/c.yaml');
    expect(config.nodes.map((node) => node.id)).to.deep.equal(['z1', 'n2']);
    expect(config.data).to.equal('/etc/data/test');
    expect(config.stop_grace_ms).to.equal(5000);
  });

  it('reads node settings, and leaves omitted settings to the defaults of the node', () => {
    expect(parseConfig(`${VALID_CONFIG}cache_lines:\n`, '/c.yaml').settings).to.deep.equal({});
    const parsed = parseConfig(`${VALID_CONFIG}memory_budget: 1048576\nelection_ms: 5s\n`, '/c.yaml');
    expect(parsed.settings).to.deep.equal({ memory_budget: 1_048_576, election_ms: 5000 });
  });

  it('accepts every numeric node setting', () => {
    const settings = Object.fromEntries(
      ALL_SETTINGS.flatMap(([name, setting]) => (setting.kind === 'number' ? [[name, setting.default]] : [])),
    );
    const lines = Object.entries(settings).map(([name, value]) => `${name}: ${value}\n`);
    expect(parseConfig(VALID_CONFIG + lines.join(''), '/c.yaml').settings).to.deep.equal(settings);
  });

  for (const [label, text, expected] of [
    [
      'an unsupported version',
      VALID_CONFIG.replace('1', '2'),
      /^line 1, column 1: version: 2 is not supported; this release reads version 1/,
    ],
    [
      'a missing version',
      VALID_CONFIG.replace('version: 1\n', ''),
      /^line 1, column 1: version: this required option is missing/,
    ],
    ['an empty file', '', /^line 1, column 1: expected options/],
    ['a top-level list', '- 1\n', /^line 1, column 1: expected options/],
    [
      'a missing option',
      VALID_CONFIG.replace('data: ../data/test\n', ''),
      /^line 1, column 1: data: this required option is missing/,
    ],
    ['an unknown option', `${VALID_CONFIG}colour: red\n`, /^line 7, column 1: colour: unknown option/],
    ['a duplicate option', `${VALID_CONFIG}cluster: b\n`, /^line 7, column 1: duplicate key cluster/],
    ['a name with a space', VALID_CONFIG.replace(': test', ': a b'), /^line 2, column 1: cluster: expected a name/],
    ['a numeric name', VALID_CONFIG.replace(': test', ': 5'), /^line 2, column 1: cluster: expected a name/],
    ['an invalid node name', VALID_CONFIG.replace('n2', '2n'), /^line 6, column 3: nodes\.2n: expected a name/],
    [
      'a non-loopback address',
      VALID_CONFIG.replace('127.0.0.1', '10.0.0.1'),
      /^line 5, column 3: nodes\.n1: expected a loopback address/,
    ],
    [
      'the wildcard address',
      VALID_CONFIG.replace('127.0.0.1', '0.0.0.0'),
      /^line 5, column 3: nodes\.n1: expected a loopback/,
    ],
    [
      'a host name',
      VALID_CONFIG.replace('127.0.0.1', 'localhost'),
      /^line 5, column 3: nodes\.n1: expected a loopback/,
    ],
    ['port 0', VALID_CONFIG.replace('7101', '0'), /^line 5, column 3: nodes\.n1: expected a loopback/],
    ['port 65536', VALID_CONFIG.replace('7101', '65536'), /^line 5, column 3: nodes\.n1: expected a loopback/],
    [
      'an address without a port',
      VALID_CONFIG.replace(':7101', ''),
      /^line 5, column 3: nodes\.n1: expected a loopback/,
    ],
    [
      'an address octet of 256',
      VALID_CONFIG.replace('127.0.0.1', '127.0.0.256'),
      /^line 5, column 3: nodes\.n1: expected a loopback/,
    ],
    [
      'a duplicate address',
      `${VALID_CONFIG}  n3: 127.0.0.1:7101\n`,
      /^line 7, column 3: nodes\.n3: .* already the address of n1/,
    ],
    [
      'an empty node map',
      VALID_CONFIG.replace(/nodes:[\s\S]*/, 'nodes: {}\n'),
      /^line 4, column 1: nodes: expected 1 to 9 nodes, found 0/,
    ],
    [
      'nodes as a list',
      VALID_CONFIG.replace(/nodes:[\s\S]*/, 'nodes: [a]\n'),
      /^line 4, column 1: nodes: expected a line "name: address"/,
    ],
    [
      'a grace period of 1 ms',
      `${VALID_CONFIG}stop_grace_ms: 1\n`,
      /^line 7, column 1: stop_grace_ms: expected milliseconds/,
    ],
    [
      'a log budget below the minimum',
      `${VALID_CONFIG}log_budget: 1000\n`,
      /^line 7, column 1: log_budget: expected bytes, 1048576/,
    ],
    [
      'a log budget of fewer than four segments',
      `${VALID_CONFIG}log_budget: 2Mi\n`,
      /^line 7, column 1: log_budget: .* 4 times segment_bytes; segment_bytes is 16MiB by default$/,
    ],
    [
      'heartbeats that are too rare for the election timeout',
      `${VALID_CONFIG}election_ms: 2s\nheartbeat_ms: 1s\n`,
      /^line 8, column 1: heartbeat_ms: heartbeat_ms must be at most a third of election_ms$/,
    ],
    ['a misspelled setting', `${VALID_CONFIG}electon_ms: 2s\n`, /^line 7, column 1: electon_ms: .*mean election_ms/],
    [
      'a non-numeric flush interval',
      `${VALID_CONFIG}cache_flush_ms: soon\n`,
      /^line 7, column 1: cache_flush_ms: expected milliseconds, 10/,
    ],
    [
      'a non-numeric memory budget',
      `${VALID_CONFIG}memory_budget: lots\n`,
      /^line 7, column 1: memory_budget: expected bytes, 1048576/,
    ],
    [
      'a non-numeric grace period',
      `${VALID_CONFIG}stop_grace_ms: long\n`,
      /^line 7, column 1: stop_grace_ms: expected milliseconds/,
    ],
    ['a version in quotes', VALID_CONFIG.replace('1', '"1"'), /^line 1, column 1: version: "1" .*without quotes/],
    ['a no-break space', VALID_CONFIG.replace(': 1', ':\u00A01'), /^line 1, column 9: found a no-break space/],
    ['invalid YAML', 'version: 1\ncluster: [a\n', /^line 2, column 10: the closing ] is missing/],
    ['tab indentation', 'version: 1\nnodes:\n\tn1: x\n', /^line 3, column 2: .*Tabs/],
    [
      'a second document',
      `${VALID_CONFIG}---\nversion: 1\n`,
      /^line 7, column 1: the file must contain only one YAML document/,
    ],
    [
      'an undefined YAML anchor',
      VALID_CONFIG.replace(': test', ': *name'),
      /^line 2, column 10: undefined YAML anchor &name;/,
    ],
    ['too many YAML aliases', `a: &a [1]\nb: [${'*a,'.repeat(200)}]\n`, /^line 1, column 1: /],
  ] as const) {
    it(`rejects ${label}, and reports the location`, () => {
      expect(parseErrorOf(text)).to.match(expected);
    });
  }

  it('rejects a file that is too large or cannot be read', () => {
    expect(parseErrorOf(`${VALID_CONFIG}# ${'x'.repeat(70_000)}`)).to.contain('exceeds the maximum configuration size');
    expect(() => readConfig('/nowhere/c.yaml')).to.throw(ConcordError, 'cannot read /nowhere/c.yaml');
  });
});

describe('the fast lookup of the data directory in a configuration file', () => {
  let directory: string;
  let file: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'config-test-'));
    file = join(directory, 'c.yaml');
  });

  afterEach(() => rmSync(directory, { recursive: true }));

  it('resolves the `data` option against the file', async () => {
    writeFileSync(file, VALID_CONFIG.replace('data/test', 'data/é # a comment'));
    expect(await resolveDataDirectory(file, null)).to.equal(join(directory, '../data/é'));
  });

  it('rejects a file that is not UTF-8', () => {
    writeFileSync(file, Buffer.from(VALID_CONFIG.replace('data/test', 'data/é'), 'latin1'));
    expect(() => readConfig(file)).to.throw(ConcordError, 'line 3, column 15: invalid UTF-8');
  });

  it('returns an explicitly given directory without reading the file', async () => {
    expect(await resolveDataDirectory('/nowhere/c.yaml', '/some/data')).to.equal('/some/data');
  });

  it('fails if the `data` option is invalid', async () => {
    writeFileSync(file, VALID_CONFIG.replace('data: ../data/test', 'data: 5'));
    const outcome = await resolveDataDirectory(file, null).then(
      () => 'a directory',
      (error: ConcordError) => error.message,
    );
    expect(outcome).to.contain('line 3, column 1: data: expected the path of a directory');
  });
});

describe('the default configuration file', () => {
  it('documents every option', () => {
    const text = readFileSync(resolveConfigFile(null), 'utf8');
    const settings = ['memory_budget', 'log_budget', 'cache_flush_ms', 'cache_lines', 'cache_bytes', 'evictable_bytes'];
    for (const option of ['version', 'cluster', 'data', 'nodes', 'http_offset', 'stop_grace_ms', ...settings]) {
      expect(text).to.match(new RegExp(`^# .*\\n(?:# .*\\n)*#?${option}:`, 'm'));
    }
  });

  it('advises quotes for a zone, cluster name or path that is a number or a boolean', () => {
    const texts = [
      `${VALID_CONFIG}zones: { n1: 1 }`,
      VALID_CONFIG.replace('cluster: test', 'cluster: true'),
      VALID_CONFIG.replace('../data/test', '2024'),
    ];
    for (const text of texts) expect(parseErrorOf(text)).to.contain('put the value in quotes');
  });
});
