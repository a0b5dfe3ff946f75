/** What a node is told: flags over a file over defaults, and every mistake named before anything is touched. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { expect } from 'chai';
import { readConfig, readTold, toldText } from '../../node/config.js';
import { ConcordError } from '../../protocol/errors.js';

const PEERS = 'n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103';
const FLAGS = { id: 'n1', listen: '127.0.0.1:7101', data: '/tmp/n1', peers: PEERS };
const FILE = `
version: 1
id: n2
cluster: filed
listen: 127.0.0.1:7102
data: data/n2
peers: { n1: 127.0.0.1:7101, n2: 127.0.0.1:7102 }
election_ms: 3000
`;

/** A certificate takes three files, which are not read here. */
const CERTIFIED = { cert: 'node.crt', key: 'node.key', ca: 'ca.crt' };

describe("a node's configuration", () => {
  let folder: string;
  let path: string;

  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'concord-config-'));
    path = join(folder, 'node.yaml');
  });
  after(() => rmSync(folder, { recursive: true }));

  /** From flags by name; undefined leaves one out. */
  function read(flags: Record<string, string | undefined>, file?: string | Buffer) {
    if (file !== undefined) writeFileSync(path, file);
    const argv = Object.entries(flags).flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, value]));
    return readConfig(file === undefined ? argv : [...argv, '--config', path], '1.2.3');
  }

  function complaint(flags: Record<string, string | undefined>, file?: string | Buffer): string {
    try {
      read(flags, file);
    } catch (error) {
      expect(error).to.be.instanceOf(ConcordError);
      expect(error).to.have.property('code', 'BAD_CONFIG');
      return (error as Error).message;
    }
    return 'nothing is wrong';
  }

  it('begins with a backup on one node, which needs no peers', () => {
    const from = '/tmp/all.backup';
    expect(read({ ...FLAGS, peers: undefined, from })).to.include({ from });
    expect(read({ ...FLAGS, peers: 'n1=127.0.0.1:7101', from })).to.include({ from });
    expect(complaint({ ...FLAGS, from })).to.contain('list only n1');
    expect(complaint({ ...FLAGS, peers: undefined, join: '127.0.0.1:7102', from })).to.contain('list only n1');
  });

  it('is complete with the flags that have no default', () => {
    expect(read(FLAGS)).to.deep.equal({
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
      connections: 1024,
      shards: 32,
      zone: '',
      replicas: 3,
      copies: 3,
      bootstrap: true,
      rejoin: false,
      from: '',
      replace_ms: 300_000,
      compare_ms: 900_000,
      election_ms: 1000,
      heartbeat_ms: 100,
      segment_bytes: 16 << 20,
      memory_budget: 256 << 20,
      log_budget: 512 << 20,
      cache_flush_ms: 1000,
      cache_lines: 50_000,
      cache_bytes: 64 << 20,
      log_level: 'info',
      log_file: '',
      log_file_bytes: 64 << 20,
      queue_metrics: 100,
      public_queue_metrics: false,
      faults: false,
      faults_hold_writes: false,
      keeper_fd: null,
    });
  });

  it('lets a node that is none of the first members join through them', () => {
    const { peers, join } = read({ ...FLAGS, id: 'n9' });
    expect([...peers.keys()]).to.deep.equal([]);
    expect(join).to.deep.equal(['127.0.0.1:7101', '127.0.0.1:7102', '127.0.0.1:7103']);
  });

  it('needs another port for HTTP', () => {
    expect(() => read({ ...FLAGS, http: FLAGS.listen })).to.throw('http: must use a different port than listen');
  });

  it('may stand in a file, whose paths are made absolute', () => {
    const { id, cluster, data, peers, election_ms, heartbeat_ms } = read({}, FILE);
    expect({ id, cluster, data, election_ms, heartbeat_ms }).to.deep.equal({
      id: 'n2',
      cluster: 'filed',
      data: join(folder, 'data/n2'),
      election_ms: 3000,
      heartbeat_ms: 100,
    });
    expect([...peers.keys()]).to.deep.equal(['n1', 'n2']);
  });

  it('takes flags over the file', () => {
    const flags = {
      id: 'n1',
      cluster: 'flagged',
      'election-ms': '900',
      'segment-bytes': '65536',
      'memory-budget': '16777216',
      'log-budget': '1048576',
      'keeper-fd': '3',
    };
    const config = read(flags, FILE);
    expect(config).to.deep.include({
      id: 'n1',
      cluster: 'flagged',
      election_ms: 900,
      segment_bytes: 65_536,
      memory_budget: 16 << 20,
      log_budget: 1 << 20,
      keeper_fd: 3,
    });
    expect(config.listen).to.equal('127.0.0.1:7102');
    expect([...read({ peers: PEERS }, FILE).peers.keys()]).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('names a member instead of all, to join a cluster that is there', () => {
    const { peers, join: members } = read({ ...FLAGS, peers: undefined, join: '127.0.0.1:7102, 127.0.0.1:7103' });
    expect(peers.size).to.equal(0);
    expect(members).to.deep.equal(['127.0.0.1:7102', '127.0.0.1:7103']);
  });

  it('takes faults only when told to, by flag or file; to hold writes is one of them', () => {
    const faults = (words: string[], file: string) => {
      writeFileSync(path, file);
      const { faults, faults_hold_writes } = readConfig([...words, '--config', path], '1.2.3');
      return [faults, faults_hold_writes];
    };
    expect(faults([], FILE)).to.deep.equal([false, false]);
    expect(faults(['--faults'], FILE)).to.deep.equal([true, false]);
    expect(faults(['--faults-hold-writes'], FILE)).to.deep.equal([true, true]);
    expect(faults([], `${FILE}faults: true\n`)).to.deep.equal([true, false]);
    expect(faults([], `${FILE}faults_hold_writes: true\n`)).to.deep.equal([true, true]);
  });

  it('may stand in variables, which count more than the file and less than flags', () => {
    writeFileSync(path, FILE);
    const variables = {
      CONCORD_NODE_CONFIG: path,
      CONCORD_NODE_CLUSTER: 'of a variable',
      CONCORD_NODE_ELECTION_MS: '2000',
      CONCORD_NODE_FAULTS: 'true',
      CONCORD_NODE_DATA: '',
      PATH: '/bin',
    };
    const { config, origins } = readTold(['--election-ms', '900'], '1', { variables, addresses: [] });
    expect(config).to.deep.include({ id: 'n2', cluster: 'of a variable', election_ms: 900, faults: true });
    expect(origins).to.deep.include({
      id: path,
      data: path,
      cluster: 'CONCORD_NODE_CLUSTER',
      faults: 'CONCORD_NODE_FAULTS',
      election_ms: '--election-ms',
      copies: 'default',
    });
  });

  it('takes no notice of variables that others make up, and tells of them', () => {
    const variables = { CONCORD_NODE_PORT: 'tcp://10.0.0.1:7101', CONCORD_NODE_CONFIG: '' };
    const argv = Object.entries(FLAGS).flatMap(([name, value]) => [`--${name}`, value]);
    expect(readTold(argv, '1', { variables, addresses: [] }).strange).to.deep.equal(['CONCORD_NODE_PORT']);
  });

  it('can be shown, each value with its origin', () => {
    const argv = Object.entries(FLAGS).flatMap(([name, value]) => [`--${name}`, value]);
    const told = readTold([...argv, '--check'], '1', { variables: {}, addresses: [] });
    expect(told.check).to.equal(true);
    expect(toldText(told))
      .to.match(/^id +n1 +--id\n/)
      .and.to.match(/^join +- +default$/m);
    expect(toldText(told)).to.match(/^peers +n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103 +--peers$/m);
  });

  it('lets others in when it has a certificate, or when it is told to ask nobody', () => {
    const open = { ...FLAGS, listen: '10.0.0.11:7101' };
    const { cert, key, ca } = read({ ...open, ...CERTIFIED });
    expect([cert, key, ca]).to.deep.equal([resolve('node.crt'), resolve('node.key'), resolve('ca.crt')]);
    expect(
      readConfig([...Object.entries(open).flatMap(([name, value]) => [`--${name}`, value]), '--insecure'], '1'),
    ).to.have.property('insecure', true);
  });

  describe('tells others where it is reached', () => {
    const everywhere = ['--id', 'n1', '--data', 'd', '--join', 'a:1', '--listen', '0.0.0.0:7101', '--insecure'];
    const at = (addresses: string[], ...more: string[]) =>
      readTold([...everywhere, ...more], '1', { variables: {}, addresses }).config.advertise;

    it('by the one address that it has', () => {
      expect(at(['10.0.0.11', 'fd00::11'])).to.equal('10.0.0.11:7101');
    });
    it('by what it is told, where it has several', () => {
      expect(at(['10.0.0.11', '10.1.0.11'], '--advertise', 'm1.example:7101')).to.equal('m1.example:7101');
      expect(() => at(['10.0.0.11', '10.1.0.11'])).to.throw(/advertise: set it to .*10.0.0.11:7101, 10.1.0.11:7101/);
    });
    it('as its peers name it', () => {
      const flags = { id: 'n1', data: 'd', listen: '0.0.0.0:7101', peers: 'n1=10.1.0.11:7101', ...CERTIFIED };
      expect(read(flags).advertise).to.equal('10.1.0.11:7101');
    });
  });

  describe('is refused', () => {
    for (const listen of [
      '0.0.0.0:7101',
      '192.168.0.1:7101',
      '[::]:7101',
      'example.org:7101',
      '10.0.0.1:1',
      '127.1:80',
    ])
      it(`when it would listen on ${listen}: on the loopback only`, () => {
        expect(complaint({ ...FLAGS, listen })).to.match(/^command line: listen: .*only on loopback/);
      });

    for (const listen of ['127.0.0.1', '127.0.0.1:', ':7101', '127.0.0.1:70000', 'localhost', '[::1]', '::1:7101'])
      it(`when ${listen} is no address to listen on`, () => {
        expect(complaint({ ...FLAGS, listen })).to.match(/^command line: listen: /);
      });

    it('not when it listens anywhere on the loopback', () => {
      for (const listen of ['127.0.0.1:0', '127.8.9.10:7101', 'localhost:65535', '[::1]:7101'])
        expect(complaint({ ...FLAGS, listen }), listen).to.equal('nothing is wrong');
    });

    const cases: [why: string, flags: Record<string, string | undefined>, complaint: RegExp][] = [
      ['without an id', { id: undefined }, /^command line: id: /],
      ['with an id that is no name', { id: '1n' }, /^command line: id: must be a letter followed by up to 31/],
      ['without a folder', { data: undefined }, /^command line: data: /],
      ['without peers', { peers: undefined }, /^command line: peers: /],
      [
        'when it would begin a cluster and join another',
        { join: '127.0.0.1:7102' },
        /^command line: peers: cannot be combined with join/,
      ],
      ['when a peer has no name', { peers: '127.0.0.1:7101' }, /--peers.*name=host:port/],
      ['when a peer has no port', { peers: `${PEERS},n4=127.0.0.1` }, /peers\.n4: must be host:port/],
      ['when a peer is there twice', { peers: `${PEERS},n2=127.0.0.1:7109` }, /--peers.*n2 is listed twice/],
      [
        'when two peers are one',
        { peers: `${PEERS},n4=127.0.0.1:7102` },
        /n2 and n4 have the same address 127.0.0.1:7102/,
      ],
      ['when a peer has no good name', { peers: `${PEERS},4=127.0.0.1:7104` }, /^command line: peers\.4: /],
      ['with a cluster name that holds a #', { cluster: 'a#b' }, /^command line: cluster: /],
      ['with half a certificate', { cert: 'a', ca: 'b' }, /^command line: cert, key and ca must be set together/],
      ['with a number that is none', { 'election-ms': 'soon' }, /--election-ms.*an integer/],
      [
        'with a budget for less log than four segments',
        { 'log-budget': '1048576' },
        /^command line: log_budget must be at least 4 times segment_bytes/,
      ],
      ['with a number out of bounds', { 'segment-bytes': '10' }, /^command line: segment_bytes: /],
      ['with heartbeats too rare', { 'heartbeat-ms': '400' }, /heartbeat_ms must be at most a third of election_ms/],
      ['with a flag that does not exist', { 'no-such': '1' }, /^command line: unknown option '--no-such'/],
    ];
    for (const [why, flags, message] of cases)
      it(why, () => {
        expect(complaint({ ...FLAGS, ...flags })).to.match(message);
      });

    it('with more members than may be', () => {
      const peers = Array.from({ length: 65 }, (_, i) => `n${i}=127.0.0.1:${7000 + i}`).join(',');
      expect(complaint({ ...FLAGS, peers })).to.match(/at most 64 members/);
    });

    it('with words that nobody asked for', () => {
      expect(() => readConfig(['--id', 'n1', 'start'], '1')).to.throw(ConcordError, /too many arguments/);
    });

    it('with nothing that it has to know', () => {
      expect(complaint({})).to.equal('command line: id: is required; listen: is required; data: is required');
    });

    it('with all its mistakes named at once', () => {
      const message = complaint({ ...FLAGS, id: '?', listen: '0.0.0.0:1', 'segment-bytes': '1' });
      for (const part of ['id: ', 'listen: ', 'segment_bytes: ']) expect(message).to.contain(part);
    });

    const files: [why: string, file: string | Buffer, complaint: RegExp][] = [
      [
        'of another version',
        FILE.replace('version: 1', 'version: 2'),
        /version: must be 1: run the version of Concord/,
      ],
      ['with a setting that does not exist', `${FILE}\nelection: 5\n`, /: election: unknown setting$/],
      ['that is no YAML', '{', /node\.yaml: /],
      ['in an older code page', Buffer.from(`${FILE}# é`, 'latin1'), /line 9, column 3: invalid UTF-8/],
      ['that is no map', '- 1', /must contain a YAML map of settings/],
      ['with a setting of another type', FILE.replace('3000', 'soon'), /election_ms: /],
    ];
    for (const [why, file, message] of files)
      it(`with a file ${why}, by the path of the file`, () => {
        const told = complaint({}, file);
        expect(told).to.match(message);
        expect(told).to.contain(path);
      });

    it('by the flag or variable that overrides the file', () => {
      expect(complaint({ 'election-ms': '2' }, FILE)).to.match(/^command line: election_ms: must be/);
      expect(complaint({ 'heartbeat-ms': '2000' }, FILE)).to.contain(`command line and ${path}: heartbeat_ms`);
      const around = { variables: { CONCORD_NODE_ELECTION_MS: '2' }, addresses: [] };
      expect(() => readConfig(['--config', path], '1', around)).to.throw(/^CONCORD_NODE_ELECTION_MS: election_ms: /);
    });

    it('with a file that is not there, by its path', () => {
      expect(() => readConfig(['--config', join(folder, 'missing.yaml')], '1')).to.throw(ConcordError, /missing\.yaml/);
    });
  });
});
