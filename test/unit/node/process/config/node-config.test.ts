/** Tests node settings: flags override the file, the file overrides defaults, and all errors are reported up front. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { expect } from 'chai';
import { formatConfig, readConfig, resolveConfig } from '../../../../../node/process/config/config.js';
import { ConcordError } from '../../../../../protocol/errors.js';

const PEERS = 'n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103';
const REQUIRED_FLAGS = { id: 'n1', listen: '127.0.0.1:7101', data: '/tmp/n1', peers: PEERS };
const CONFIG_YAML = `
version: 1
id: n2
cluster: filed
listen: 127.0.0.1:7102
data: data/n2
peers: { n1: 127.0.0.1:7101, n2: 127.0.0.1:7102 }
election_ms: 3000
`;

/** The three TLS file settings. These tests do not read the files. */
const TLS_FLAGS = { cert: 'node.crt', key: 'node.key', ca: 'ca.crt' };

describe('node configuration', () => {
  let directory: string;
  let path: string;

  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-config-'));
    path = join(directory, 'node.yaml');
  });
  after(() => rmSync(directory, { recursive: true }));

  /** Reads the configuration from `flags` and optional file contents. A flag whose value is undefined is omitted. */
  function readFromFlags(flags: Record<string, string | undefined>, file?: string | Buffer) {
    if (file !== undefined) writeFileSync(path, file);
    const argv = Object.entries(flags).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, value]));
    return readConfig(file === undefined ? argv : [...argv, '--config', path], '1.2.3');
  }

  it('derives the default number of shards from the number of initial members', () => {
    const shardsOf = (length: number, shards?: string) => {
      const peers = Array.from({ length }, (_, i) => `n${i + 1}=127.0.0.1:${7101 + i}`).join();
      return readFromFlags({ ...REQUIRED_FLAGS, peers, shards }).shards;
    };
    expect([1, 4, 5, 8, 9, 17, 64].map((members) => shardsOf(members))).to.deep.equal([4, 4, 8, 8, 16, 32, 32]);
    expect(shardsOf(9, '4')).to.equal(4);
  });

  it("restricts only a local cluster's node to its owner, and only on loopback without a certificate", () => {
    const read = (flags: object) =>
      readConfig([...Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value]), '--owner-only'], '1.2.3');
    expect([readFromFlags(REQUIRED_FLAGS).owner_only, read(REQUIRED_FLAGS).owner_only]).to.eql([undefined, true]);
    for (const flags of [TLS_FLAGS, { listen: '10.0.0.1:7101', insecure: 'true' }])
      expect(() => read({ ...REQUIRED_FLAGS, ...flags })).to.throw('--owner-only: needs a loopback address');
  });

  it('takes an optional value after the flag of a boolean setting', () => {
    const required = Object.entries(REQUIRED_FLAGS).flatMap(([name, value]) => [`--${name}`, value]);
    const read = (...flags: string[]) => readConfig([...flags, ...required], '1.2.3');
    expect(read('--avoid-slow-nodes', 'false').avoid_slow_nodes).to.equal(false);
    expect(read('--avoid-slow-nodes=false').avoid_slow_nodes).to.equal(false);
    expect(read('--faults', '--insecure')).to.include({ faults: true, insecure: true });
    expect(() => read('--faults', 'maybe')).to.throw('--faults: expected true or false');
  });

  function configError(flags: Record<string, string | undefined>, file?: string | Buffer): string {
    try {
      readFromFlags(flags, file);
    } catch (error) {
      expect(error).to.be.instanceOf(ConcordError);
      expect(error).to.have.property('code', 'BAD_CONFIG');
      return (error as Error).message;
    }
    return 'no error';
  }

  it('accepts a restore with --from only for a single-node cluster, and then does not require peers', () => {
    const from = '/tmp/all.backup';
    expect(readFromFlags({ ...REQUIRED_FLAGS, peers: undefined, from })).to.include({ from });
    expect(readFromFlags({ ...REQUIRED_FLAGS, peers: 'n1=127.0.0.1:7101', from })).to.include({ from });
    expect(configError({ ...REQUIRED_FLAGS, from })).to.contain('list only n1');
    expect(configError({ ...REQUIRED_FLAGS, peers: undefined, join: '127.0.0.1:7102', from })).to.contain(
      'command line: from: cannot be combined with join',
    );
  });

  it('fills in defaults if only the required flags are given', () => {
    expect(readFromFlags(REQUIRED_FLAGS)).to.deep.equal({
      id: 'n1',
      cluster: 'concord',
      listen: '127.0.0.1:7101',
      data: '/tmp/n1',
      peers: new Map([
        ['n1', '127.0.0.1:7101'],
        ['n2', '127.0.0.1:7102'],
        ['n3', '127.0.0.1:7103'],
      ]),
      join: [],
      advertise: '',
      http: '',
      cert: '',
      key: '',
      ca: '',
      tls_name: '',
      insecure: false,
      connections: 32_768,
      shards: 4,
      zone: '',
      replicas: 3,
      bootstrap: true,
      rejoin: false,
      from: '',
      replace_ms: 300_000,
      avoid_slow_nodes: true,
      compare_ms: 900_000,
      election_ms: 1000,
      heartbeat_ms: 100,
      segment_bytes: 16 << 20,
      memory_budget: 256 << 20,
      log_budget: 512 << 20,
      cache_flush_ms: 1000,
      cache_lines: 50_000,
      cache_bytes: 64 << 20,
      evictable_bytes: 1 << 30,
      log_level: 'info',
      log_file: '',
      log_file_bytes: 64 << 20,
      queue_metrics: 100,
      public_queue_metrics: false,
      faults: false,
      faults_hold_writes: false,
      supervisor_fd: null,
    });
  });

  it('uses the peers as join addresses if the node is not an initial member', () => {
    const { peers, join } = readFromFlags({ ...REQUIRED_FLAGS, id: 'n9' });
    expect([...peers.keys()]).to.deep.equal([]);
    expect(join).to.deep.equal(['127.0.0.1:7101', '127.0.0.1:7102', '127.0.0.1:7103']);
  });

  it('rejects an HTTP address that equals the listen address', () => {
    expect(() => readFromFlags({ ...REQUIRED_FLAGS, http: REQUIRED_FLAGS.listen })).to.throw(
      'http: must use a different port than listen',
    );
  });

  it('reads settings from a file, and resolves relative paths against its directory', () => {
    const { id, cluster, data, peers, election_ms, heartbeat_ms } = readFromFlags({}, CONFIG_YAML);
    expect({ id, cluster, data, election_ms, heartbeat_ms }).to.deep.equal({
      id: 'n2',
      cluster: 'filed',
      data: join(directory, 'data/n2'),
      election_ms: 3000,
      heartbeat_ms: 100,
    });
    expect([...peers.keys()]).to.deep.equal(['n1', 'n2']);
  });

  it('lets flags override the file', () => {
    const flags = {
      id: 'n1',
      cluster: 'flagged',
      'election-ms': '900',
      'segment-bytes': '65536',
      'memory-budget': '16777216',
      'log-budget': '1048576',
      'keeper-fd': '3',
    };
    const config = readFromFlags(flags, CONFIG_YAML);
    expect(config).to.deep.include({
      id: 'n1',
      cluster: 'flagged',
      election_ms: 900,
      segment_bytes: 65_536,
      memory_budget: 16 << 20,
      log_budget: 1 << 20,
      supervisor_fd: 3,
    });
    expect(config.listen).to.equal('127.0.0.1:7102');
    expect([...readFromFlags({ peers: PEERS }, CONFIG_YAML).peers.keys()]).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('accepts join addresses instead of peers', () => {
    const { peers, join: members } = readFromFlags({
      ...REQUIRED_FLAGS,
      peers: undefined,
      join: '127.0.0.1:7102, 127.0.0.1:7103',
    });
    expect(peers.size).to.equal(0);
    expect(members).to.deep.equal(['127.0.0.1:7102', '127.0.0.1:7103']);
  });

  it('disables fault injection unless a flag or the file enables it, and enables it with faults_hold_writes', () => {
    const faults = (args: string[], file: string) => {
      writeFileSync(path, file);
      const { faults, faults_hold_writes } = readConfig([...args, '--config', path], '1.2.3');
      return [faults, faults_hold_writes];
    };
    expect(faults([], CONFIG_YAML)).to.deep.equal([false, false]);
    expect(faults(['--faults'], CONFIG_YAML)).to.deep.equal([true, false]);
    expect(faults(['--faults-hold-writes'], CONFIG_YAML)).to.deep.equal([true, true]);
    expect(faults([], `${CONFIG_YAML}faults: true\n`)).to.deep.equal([true, false]);
    expect(faults([], `${CONFIG_YAML}faults_hold_writes: true\n`)).to.deep.equal([true, true]);
  });

  it('lets environment variables override the file, and flags override environment variables', () => {
    writeFileSync(path, CONFIG_YAML);
    const variables = {
      CONCORD_NODE_CONFIG: path,
      CONCORD_NODE_CLUSTER: 'of a variable',
      CONCORD_NODE_ELECTION_MS: '2000',
      CONCORD_NODE_FAULTS: 'true',
      CONCORD_NODE_DATA: '',
      PATH: '/bin',
    };
    const { config, origins } = resolveConfig(['--election-ms', '900'], '1', { variables, addresses: [] });
    expect(config).to.deep.include({ id: 'n2', cluster: 'of a variable', election_ms: 900, faults: true });
    expect(origins).to.deep.include({
      id: path,
      data: path,
      cluster: 'CONCORD_NODE_CLUSTER',
      faults: 'CONCORD_NODE_FAULTS',
      election_ms: '--election-ms',
    });
  });

  it('ignores unknown CONCORD_NODE_ environment variables, and lists them', () => {
    const variables = { CONCORD_NODE_PORT: 'tcp://10.0.0.1:7101', CONCORD_NODE_CONFIG: '' };
    const argv = Object.entries(REQUIRED_FLAGS).flatMap(([name, value]) => [`--${name}`, value]);
    expect(resolveConfig(argv, '1', { variables, addresses: [] }).unknownVariables).to.deep.equal([
      'CONCORD_NODE_PORT',
    ]);
  });

  it('prints each setting with its value and origin for --check', () => {
    const argv = Object.entries(REQUIRED_FLAGS).flatMap(([name, value]) => [`--${name}`, value]);
    const output = resolveConfig([...argv, '--check'], '1', { variables: {}, addresses: [] });
    expect(output.isCheckOnly).to.equal(true);
    expect(formatConfig(output))
      .to.match(/^id +n1 +--id\n/)
      .and.to.match(/^join +- +default$/m);
    expect(formatConfig(output)).to.match(/^peers +n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103 +--peers$/m);
  });

  it('allows a non-loopback listen address with a certificate or --insecure', () => {
    const publicFlags = { ...REQUIRED_FLAGS, listen: '10.0.0.11:7101' };
    const { cert, key, ca } = readFromFlags({ ...publicFlags, ...TLS_FLAGS });
    expect([cert, key, ca]).to.deep.equal([resolve('node.crt'), resolve('node.key'), resolve('ca.crt')]);
    expect(
      readConfig([...Object.entries(publicFlags).flatMap(([name, value]) => [`--${name}`, value]), '--insecure'], '1'),
    ).to.have.property('insecure', true);
  });

  describe('advertised address when listening on 0.0.0.0', () => {
    const wildcardArgs = ['--id', 'n1', '--data', 'd', '--join', 'a:1', '--listen', '0.0.0.0:7101', '--insecure'];
    const advertisedAddress = (addresses: string[], ...more: string[]) =>
      resolveConfig([...wildcardArgs, ...more], '1', { variables: {}, addresses }).config.advertise;

    it("defaults to the machine's only IPv4 address", () => {
      expect(advertisedAddress(['10.0.0.11', 'fd00::11'])).to.equal('10.0.0.11:7101');
    });
    it('prefers IPv4 to IPv6 if the node listens on both', () => {
      expect(advertisedAddress(['fd00::11', '10.0.0.11'], '--listen', '[::]:7101')).to.equal('10.0.0.11:7101');
      expect(advertisedAddress(['fd00::11'], '--listen', '[::0]:7101')).to.equal('[fd00::11]:7101');
    });
    it('causes a warning if it is a wildcard', () => {
      const args = [...wildcardArgs, '--advertise', '[::]:7101'];
      expect(resolveConfig(args, '1', { variables: {}, addresses: [] }).warnings.join()).to.contain('is a wildcard');
    });
    it('requires --advertise if the machine has several addresses', () => {
      expect(advertisedAddress(['10.0.0.11', '10.1.0.11'], '--advertise', 'm1.example:7101')).to.equal(
        'm1.example:7101',
      );
      expect(() => advertisedAddress(['10.0.0.11', '10.1.0.11'])).to.throw(
        /advertise: set it to .*10.0.0.11:7101, 10.1.0.11:7101/,
      );
    });
    it("uses the node's own entry in the peer list", () => {
      const flags = { id: 'n1', data: 'd', listen: '0.0.0.0:7101', peers: 'n1=10.1.0.11:7101', ...TLS_FLAGS };
      expect(readFromFlags(flags).advertise).to.equal('10.1.0.11:7101');
    });
  });

  describe('validation', () => {
    for (const listen of [
      '0.0.0.0:7101',
      '192.168.0.1:7101',
      '[::]:7101',
      'example.org:7101',
      '10.0.0.1:1',
      '127.1:80',
    ])
      it(`rejects the non-loopback listen address ${listen} without a certificate`, () => {
        expect(configError({ ...REQUIRED_FLAGS, listen })).to.match(/^command line: listen: .*only on loopback/);
      });

    for (const listen of ['127.0.0.1', '127.0.0.1:', ':7101', '127.0.0.1:70000', 'localhost', '[::1]', '::1:7101'])
      it(`rejects the malformed listen address ${listen}`, () => {
        expect(configError({ ...REQUIRED_FLAGS, listen })).to.match(/^command line: listen: /);
      });

    it('accepts any loopback listen address', () => {
      for (const listen of ['127.0.0.1:0', '127.8.9.10:7101', 'localhost:65535', '[::1]:7101'])
        expect(configError({ ...REQUIRED_FLAGS, listen }), listen).to.equal('no error');
    });

    const cases: [title: string, flags: Record<string, string | undefined>, configError: RegExp][] = [
      ['rejects a missing id', { id: undefined }, /^command line: id: /],
      [
        'rejects an id that does not start with a letter',
        { id: '1n' },
        /^command line: id: must be a letter followed by up to 31/,
      ],
      ['rejects a missing data directory', { data: undefined }, /^command line: data: /],
      ['rejects a missing peer list', { peers: undefined }, /^command line: peers: /],
      [
        'rejects peers combined with join',
        { join: '127.0.0.1:7102' },
        /^command line: peers: cannot be combined with join/,
      ],
      ['rejects a peer without a name', { peers: '127.0.0.1:7101' }, /--peers.*name=host:port/],
      ['rejects a peer without a port', { peers: `${PEERS},n4=127.0.0.1` }, /peers\.n4: must be host:port/],
      ['rejects a peer that is listed twice', { peers: `${PEERS},n2=127.0.0.1:7109` }, /--peers.*n2 is listed twice/],
      [
        'rejects two peers with the same address',
        { peers: `${PEERS},n4=127.0.0.1:7102` },
        /n2 and n4 have the same address 127.0.0.1:7102/,
      ],
      ['rejects a peer with an invalid name', { peers: `${PEERS},4=127.0.0.1:7104` }, /^command line: peers\.4: /],
      ['rejects a cluster name that contains #', { cluster: 'a#b' }, /^command line: cluster: /],
      [
        'rejects cert and ca without key',
        { cert: 'a', ca: 'b' },
        /^command line: cert, key and ca must be set together/,
      ],
      ['rejects a non-numeric value for an integer setting', { 'election-ms': 'soon' }, /--election-ms.*an integer/],
      [
        'rejects a log budget smaller than four segments',
        { 'log-budget': '1048576' },
        /^command line: log_budget must be at least 4 times segment_bytes/,
      ],
      ['rejects a number that is out of range', { 'segment-bytes': '10' }, /^command line: segment_bytes: /],
      [
        'rejects a heartbeat interval above a third of the election timeout',
        { 'heartbeat-ms': '400' },
        /heartbeat_ms must be at most a third of election_ms/,
      ],
      ['rejects an unknown flag', { 'no-such': '1' }, /^command line: unknown option '--no-such'/],
    ];
    for (const [title, flags, message] of cases)
      it(title, () => {
        expect(configError({ ...REQUIRED_FLAGS, ...flags })).to.match(message);
      });

    it('rejects more than 64 members', () => {
      const peers = Array.from({ length: 65 }, (_, i) => `n${i}=127.0.0.1:${7000 + i}`).join(',');
      expect(configError({ ...REQUIRED_FLAGS, peers })).to.match(/at most 64 members/);
    });

    it('rejects positional arguments', () => {
      expect(() => readConfig(['--id', 'n1', 'start'], '1')).to.throw(ConcordError, /too many arguments/);
    });

    it('lists every required setting that is missing', () => {
      expect(configError({})).to.equal('command line: id: is required; listen: is required; data: is required');
    });

    it('reports all errors in one message', () => {
      const message = configError({ ...REQUIRED_FLAGS, id: '?', listen: '0.0.0.0:1', 'segment-bytes': '1' });
      for (const part of ['id: ', 'listen: ', 'segment_bytes: ']) expect(message).to.contain(part);
    });

    const files: [title: string, file: string | Buffer, configError: RegExp][] = [
      [
        'with an unsupported version',
        CONFIG_YAML.replace('version: 1', 'version: 2'),
        /version: must be 1: run the version of Concord/,
      ],
      [
        'with an unknown setting',
        `${CONFIG_YAML}\nelection: 5\n`,
        /: election: unknown setting; did you mean election_ms\?$/,
      ],
      ['that is not valid YAML', '{', /node\.yaml, line 1: /],
      ['that is not valid UTF-8', Buffer.from(`${CONFIG_YAML}# é`, 'latin1'), /line 9, column 3: invalid UTF-8/],
      ['that is not a YAML map', '- 1', /must contain a YAML map of settings/],
      ['with a setting of the wrong type', CONFIG_YAML.replace('3000', 'soon'), /election_ms: /],
    ];
    for (const [title, file, message] of files)
      it(`rejects a file ${title}, and reports its path`, () => {
        const output = configError({}, file);
        expect(output).to.match(message);
        expect(output).to.contain(path);
      });

    it('names the flag or variable that overrode the file with an invalid value', () => {
      expect(configError({ 'election-ms': '2' }, CONFIG_YAML)).to.match(/^command line: election_ms: must be/);
      expect(configError({ 'heartbeat-ms': '2000' }, CONFIG_YAML)).to.contain(`command line and ${path}: heartbeat_ms`);
      const environment = { variables: { CONCORD_NODE_ELECTION_MS: '2' }, addresses: [] };
      expect(() => readConfig(['--config', path], '1', environment)).to.throw(
        /^CONCORD_NODE_ELECTION_MS: election_ms: /,
      );
    });

    it('rejects a missing file, and reports its path', () => {
      expect(() => readConfig(['--config', join(directory, 'missing.yaml')], '1')).to.throw(
        ConcordError,
        /missing\.yaml/,
      );
    });
  });

  it('accepts spaces and line breaks in a list, and a trailing comma', () => {
    const peers = 'n1 = 127.0.0.1:7101, n2=127.0.0.1:7102\nn3=127.0.0.1:7103,\n';
    expect(readFromFlags({ ...REQUIRED_FLAGS, peers }).peers).to.deep.equal(readFromFlags(REQUIRED_FLAGS).peers);
    const flags = { ...REQUIRED_FLAGS, peers: undefined, join: '127.0.0.1:7102, 127.0.0.1:7103, ' };
    expect(readFromFlags(flags).join).to.deep.equal(['127.0.0.1:7102', '127.0.0.1:7103']);
  });

  it('rejects an empty item within a list, which an unset variable leaves', () => {
    expect(configError({ ...REQUIRED_FLAGS, peers: PEERS.replace(',', ',,') })).to.contain('expected name=host:port');
    expect(configError({ ...REQUIRED_FLAGS, peers: undefined, join: ',' })).to.contain('must be host:port');
  });

  it('advises quotes for a number or a boolean only where they make the value valid', () => {
    const errorOf = (line: string) => configError({}, `${CONFIG_YAML}${line}\n`);
    expect(errorOf('zone: 1')).to.contain(
      'zone: must be a non-empty string; put the value in quotes, or it is read as a number',
    );
    expect(errorOf('log_file: true')).to.contain('put the value in quotes, or it is read as a boolean');
    for (const line of ['zone: [a]', 'advertise: 7101', 'log_level: 1']) expect(errorOf(line)).to.not.contain('quotes');
  });
});
