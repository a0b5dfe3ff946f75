/**
 * Tests settings as operators write them: relative paths, env files, units, and values pasted from Concord's output.
 */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { formatConfig, resolveConfig } from '../../../../../node/process/config/config.js';
import { baseUnitOfSetting, formatQuantity, parseQuantity } from '../../../../../protocol/config/quantity.js';
import { ALL_SETTINGS, toEnvVarName, toFlagName } from '../../../../../protocol/config/settings.js';
import { parseConfig } from '../../../../../tui/supervisor/config.js';

const BASE_SETTINGS = { id: 'n1', listen: '127.0.0.1:7101', data: '/nowhere/n1', peers: 'n1=127.0.0.1:7101' };

function errorMessageOf(task: () => unknown): string {
  try {
    task();
  } catch (error) {
    return (error as Error).message;
  }
  throw new Error('the input was accepted');
}

describe('settings input', () => {
  const cwd = process.cwd();
  let root: string;

  beforeEach(() => {
    root = realpathSync(mkdtempSync(join(tmpdir(), 'concord-settings-')));
    mkdirSync(join(root, 'conf'));
    process.chdir(root);
  });
  afterEach(() => {
    process.chdir(cwd);
    rmSync(root, { recursive: true });
  });

  /** Writes the values of `lines` unquoted into a settings file, and reads the resulting settings. */
  function readSettings(lines: object, variables = {}, flags: string[] = [], addresses: string[] = []) {
    const text = Object.entries({ version: 1, ...BASE_SETTINGS, ...lines }).map(
      ([name, value]) => `${name}: ${value}\n`,
    );
    writeFileSync('conf/node.yaml', text.join(''));
    return resolveConfig(['--config', 'conf/node.yaml', ...flags], '1', { variables, addresses });
  }
  const readLocalClusterConfig = (lines: string, address = '127.0.0.1:7101', data = 'data') =>
    parseConfig(`version: 1\ncluster: c\ndata: ${data}\nnodes:\n  n1: ${address}\n${lines}`, join(root, 'local.yaml'));

  function createNodeData(data: string): void {
    mkdirSync(data, { recursive: true });
    writeFileSync(join(data, 'identity.json'), '');
  }

  describe('relative paths', () => {
    it('resolve against the directory of the settings file that contains them', () => {
      const paths = { data: 'd', cert: 'c', key: 'k', ca: 'a', from: 'f', log_file: 'l' };
      const { config } = readSettings(paths);
      for (const [name, path] of Object.entries(paths)) expect(config).to.have.property(name, join(root, 'conf', path));
    });

    it('resolve against the working directory if given in a flag or an environment variable', () => {
      const { config } = readSettings({}, { CONCORD_NODE_LOG_FILE: 'l' }, ['--data', 'd']);
      expect(config).to.include({ data: join(root, 'd'), log_file: join(root, 'l') });
    });

    it('are not resolved if they name standard input or output', () => {
      expect(readSettings({ log_file: 'stdout' }, {}, ['--from', '-']).config).to.include({
        from: '-',
        log_file: 'stdout',
      });
    });

    it('keep using data that release 0.2.0 put in the working directory, with a warning', () => {
      createNodeData('data');
      mkdirSync('conf/data');
      const { config, warnings } = readSettings({ data: 'data' });
      expect(config.data).to.equal(join(root, 'data'));
      expect(warnings.join()).to.contain(`data: ${join(root, 'data')}`);
    });

    it("are rejected if both the working directory and the settings file's directory contain node data", () => {
      createNodeData('data');
      createNodeData('conf/data');
      expect(() => readSettings({ data: 'data' })).to.throw(`\`data: ${root}/data\` or \`data: ${root}/conf/data\``);
    });
  });

  describe("shell syntax in a setting's value", () => {
    for (const [value, cause] of [
      ['"/srv/n1"', 'quotes'],
      ["'/srv/n1'", 'quotes'],
      ['/srv/n1\r', 'carriage return'],
      ['/srv/n1 ', 'space'],
      ['~/n1', 'not expanded'],
      ['$HOME/n1', 'not expanded'],
      ['/srv/n1 # the SSD', 'comment'],
    ] as const)
      it(`is rejected with an error that names the environment variable, for the path ${JSON.stringify(value)}`, () => {
        for (const variable of ['CONCORD_NODE_DATA', 'CONCORD_NODE_LOG_FILE'])
          expect(() => readSettings({}, { [variable]: value })).to.throw(new RegExp(`${variable}: .*${cause}`));
      });

    it('is rejected in the settings file path and the cluster name, with an error that names the environment variable', () => {
      const processInfo = { variables: { CONCORD_NODE_CONFIG: 'node.yaml\r' }, addresses: [] };
      expect(() => resolveConfig([], '1', processInfo)).to.throw(/CONCORD_NODE_CONFIG: .*carriage return/);
      expect(() => readSettings({}, { CONCORD_NODE_CLUSTER: '"prod"' })).to.throw(/CONCORD_NODE_CLUSTER: .*quotes/);
    });

    it('is stripped from numbers, booleans and addresses if it is only quotes or a carriage return', () => {
      const { config } = readSettings(
        {},
        {
          CONCORD_NODE_SHARDS: '"4"\r',
          CONCORD_NODE_FAULTS: '""',
          CONCORD_NODE_INSECURE: 'true\r',
          CONCORD_NODE_HTTP: "'[::1]:7180'",
        },
      );
      expect(config).to.include({ shards: 4, faults: false, insecure: true, http: '[::1]:7180' });
    });

    it('is accepted with a warning if release 0.2.0 created node data under that literal path', () => {
      createNodeData('~/n1');
      const { config, warnings } = readSettings({ data: '~/n1' });
      expect(config.data).to.equal(join(root, '~/n1'));
      expect(warnings).to.have.length(1);
    });

    it("is rejected in a local cluster's data directory, unless that directory exists", () => {
      expect(() => readLocalClusterConfig('', undefined, '~/d')).to.throw(/line 3, column 1: data: .*not expanded/);
      mkdirSync('~/d', { recursive: true });
      expect(readLocalClusterConfig('', undefined, '~/d').data).to.equal(join(root, '~/d'));
    });
  });

  describe('units', () => {
    it('are parsed in sizes and durations', () => {
      const sizes = ['512Mi', '512MiB', '512 mib', '0.5Gi', '536870912'].map((text) => parseQuantity(text, 'bytes'));
      expect(new Set(sizes)).to.deep.equal(new Set([512 << 20]));
      expect(parseQuantity('2MB', 'bytes')).to.equal(2e6);
      expect(['2s', '1.5m', '20ms', '20'].map((text) => parseQuantity(text, 'ms'))).to.deep.equal([2e3, 9e4, 20, 20]);
    });

    it('are rejected if they are ambiguous or of the wrong kind', () => {
      for (const text of ['512M', '512m', '2s', '1,5Gi', '1.5', '-1Mi', 'Mi', ''])
        expect(parseQuantity(text, 'bytes'), text).to.equal(undefined);
      for (const text of ['2Mi', '1M', '1.000ms']) expect(parseQuantity(text, 'ms'), text).to.equal(undefined);
      expect(() => readSettings({ shards: '4Ki' })).to.throw('shards: expected an integer');
    });

    it('are accepted in the settings file, in environment variables and in flags', () => {
      const { config } = readSettings({ memory_budget: '1Gi' }, { CONCORD_NODE_ELECTION_MS: '2s' }, [
        '--log-budget',
        '2GiB',
      ]);
      expect(config).to.include({ memory_budget: 2 ** 30, election_ms: 2000, log_budget: 2 ** 31 });
    });

    it("are accepted in a local cluster's configuration file", () => {
      const { settings, stop_grace_ms } = readLocalClusterConfig('memory_budget: 512Mi\nstop_grace_ms: 2s\n');
      expect([settings.memory_budget, stop_grace_ms]).to.deep.equal([512 << 20, 2000]);
    });
  });

  describe('values suggested in messages', () => {
    const extractBounds = (message: string) =>
      [...message.matchAll(/(\d\w*) to (\d\w*)/g)].flatMap((pair) => pair.slice(1));
    /**
     * Extreme values for the settings that constrain each other, so that each one can be tested over its full range.
     */
    const widest = { heartbeat_ms: 5, election_ms: 60_000, segment_bytes: 65_536, log_budget: 2 ** 40 };

    it('accepts the printed range bounds and default of every numeric setting', () => {
      for (const [name, { kind, default: defaultValue }] of ALL_SETTINGS) {
        if (kind !== 'number') continue;
        const bounds = extractBounds(errorMessageOf(() => readSettings({ [name]: -1 })));
        expect(bounds, name).not.to.be.empty;
        for (const value of [...bounds, formatQuantity(Number(defaultValue), baseUnitOfSetting(name))])
          readSettings({ ...widest, [name]: value });
        readSettings(widest, { [toEnvVarName(name)]: bounds.at(-1) });
        readSettings(widest, {}, [toFlagName(name), bounds.at(-1) ?? '']);
      }
    });

    it("accepts the range bounds and addresses suggested for a local cluster's configuration file", () => {
      for (const name of ['stop_grace_ms', 'memory_budget', 'log_budget', 'cache_flush_ms', 'cache_bytes'])
        for (const value of extractBounds(errorMessageOf(() => readLocalClusterConfig(`${name}: x`))))
          readLocalClusterConfig(`${name}: ${value}\nsegment_bytes: ${widest.segment_bytes}`);
      const [, first, second] =
        /such as (\S+) or (\S+)/.exec(errorMessageOf(() => readLocalClusterConfig('', 'localhost:1'))) ?? [];
      for (const address of [first, second]) readLocalClusterConfig('', address ?? '');
    });

    it('accepts the quoted form suggested for an unquoted IPv6 address', () => {
      const suggestion = (task: () => unknown) => /put quotes .* such as ("\S+")/.exec(errorMessageOf(task))?.[1] ?? '';
      expect(readSettings({ http: suggestion(() => readSettings({ http: '[::1]:80' })) }).config.http).to.equal(
        '[::1]:80',
      );
      readLocalClusterConfig(
        '',
        suggestion(() => readLocalClusterConfig('', '[::1]:7101')),
      );
    });

    it('accepts each address suggested for `advertise`', () => {
      const lines = { listen: '"[::]:7101"', peers: '', join: '127.0.0.1:7102', insecure: true };
      const message = errorMessageOf(() => readSettings(lines, {}, [], ['10.0.0.1', '10.0.0.2', 'fd00::1']));
      const choices = message.split('reach this node: ')[1]?.split(', ') ?? [];
      const advertised = choices.map((advertise) => readSettings({ ...lines, advertise }).config.advertise);
      expect(advertised).to.deep.equal(['10.0.0.1:7101', '10.0.0.2:7101', '[fd00::1]:7101']);
    });

    it('accepts the output of --check as a settings file', () => {
      const peers = 'n1=[::1]:7101,n2=[::1]:7102';
      const resolved = readSettings({ listen: '"[::1]:7101"', peers, cluster: '"2024"', data: '"a: #b"' });
      const rows = formatConfig(resolved).trimEnd().split('\n');
      const lines = rows.map((row) => row.split(/ {2,}/)).filter(([, value]) => value !== '-');
      expect(readSettings(Object.fromEntries(lines)).config).to.deep.equal(resolved.config);
    });
  });
});
