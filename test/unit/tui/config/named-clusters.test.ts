/** Tests named clusters in clusters.yaml, and the default cluster in CONCORD_CONNECT. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { DEFAULT_OPTIONS, type GlobalOptions, resolveAddresses } from '../../../../tui/config/global-options.js';
import { clustersFilePath, findNamedCluster } from '../../../../tui/config/named-clusters.js';

describe('named clusters', () => {
  let home = '';
  const originalEnv = { ...process.env };
  beforeEach(() => {
    home = mkdtempSync(join(tmpdir(), 'named-'));
    process.env['XDG_CONFIG_HOME'] = home;
    mkdirSync(join(home, 'concord'));
  });
  afterEach(() => {
    for (const name of ['XDG_CONFIG_HOME', 'CONCORD_CONNECT', 'CONCORD_NODES', 'CONCORD_NODE_CONFIG', 'CONCORD_SECRET'])
      if (originalEnv[name] === undefined) delete process.env[name];
      else process.env[name] = originalEnv[name];
    rmSync(home, { recursive: true });
  });

  const writeClustersFile = (text: string) => writeFileSync(join(home, 'concord', 'clusters.yaml'), text);
  const connect = async (options: Partial<GlobalOptions>, allowsDefault = true) =>
    (await resolveAddresses({ ...DEFAULT_OPTIONS, ...options }, allowsDefault)).connect;

  it("locates clusters.yaml in the user's XDG configuration directory", () => {
    expect(clustersFilePath('/home/ann', '')).to.equal('/home/ann/.config/concord/clusters.yaml');
    expect(clustersFilePath('/home/ann', 'relative')).to.equal('/home/ann/.config/concord/clusters.yaml');
    expect(clustersFilePath('/home/ann', '/etc/ann')).to.equal('/etc/ann/concord/clusters.yaml');
  });

  it('resolves a name to addresses given as a comma-separated string or a list', async () => {
    writeClustersFile('prod: a:1, b:2\nstage: ["[::1]:3"]\n');
    expect(await connect({ connect: ['prod'] })).to.deep.equal(['a:1', 'b:2']);
    expect(await connect({ connect: ['stage'] })).to.deep.equal(['[::1]:3']);
    expect(await connect({ connect: ['c:4'] })).to.deep.equal(['c:4']);
  });

  it('resolves secret_file relative to clusters.yaml, and lets --secret-file override it', async () => {
    writeClustersFile('prod: { nodes: "a:1,b:2", secret_file: prod.secret }\n');
    const login = async (options: Partial<GlobalOptions>) =>
      (await resolveAddresses({ ...DEFAULT_OPTIONS, connect: ['prod'], ...options }, true)).login;
    expect(await connect({ connect: ['prod'] })).to.deep.equal(['a:1', 'b:2']);
    expect(await login({})).to.deep.equal({ by: 'secret', file: join(home, 'concord', 'prod.secret') });
    expect(await login({ secretFile: '/run/secret' })).to.deep.equal({ by: 'secret', file: '/run/secret' });
  });

  it('reads clusters.yaml with a byte order mark and CRLF, and rejects invalid UTF-8', async () => {
    writeFileSync(clustersFilePath(), Buffer.from('\uFEFFprod: a:1\r\n'));
    expect(await connect({ connect: ['prod'] })).to.deep.equal(['a:1']);
    writeFileSync(clustersFilePath(), Buffer.from('# n\u00E4chste\nprod: a:1\n', 'latin1'));
    expect(() => findNamedCluster('prod', clustersFilePath())).to.throw('line 1, column 4: invalid UTF-8');
  });

  it('reports an unknown name or a malformed entry, and suggests a fix', () => {
    const file = clustersFilePath();
    expect(() => findNamedCluster('prod', file)).to.throw(
      `nor a cluster name in ${file}; add "prod: host:port,..." to that file`,
    );
    writeClustersFile('prod: a:1\nlocal: 7101\n');
    expect(() => findNamedCluster('prd', file)).to.throw('did you mean prod?');
    expect(() => findNamedCluster('local', file)).to.throw('local must be host:port,host:port');
    expect(() => findNamedCluster('toString', file)).to.throw('nor a cluster name in');
    writeClustersFile('- a:1\n');
    expect(() => findNamedCluster('prod', file)).to.throw('expected lines such as');
  });

  it('uses CONCORD_CONNECT only if no option selects a cluster and the command allows a default cluster', async () => {
    writeClustersFile('prod: a:1\n');
    process.env['CONCORD_CONNECT'] = 'prod';
    expect(await connect({})).to.deep.equal(['a:1']);
    expect(await connect({ connect: ['b:2'] })).to.deep.equal(['b:2']);
    for (const local of [{ temp: true }, { config: 'c.yaml' }, { data: '/data' }])
      expect(await connect(local)).to.deep.equal([]);
    expect(await connect({}, false)).to.deep.equal([]);
    process.env['CONCORD_CONNECT'] = 'a:1,b';
    const error = await connect({}).catch((caught: unknown) => caught);
    expect(error)
      .to.be.an('error')
      .with.property('message')
      .that.matches(/^CONCORD_CONNECT: Expected host:port, got "b"/);
    // The error names CONCORD_CONNECT, because the cluster name came from that variable and not from the command line.
    process.env['CONCORD_CONNECT'] = 'gone';
    const unknown = await connect({}).catch((caught: Error) => caught.message);
    expect(unknown).to.match(/^CONCORD_CONNECT: "gone" is neither a host:port address nor a cluster name/);
  });

  for (const text of ['a:1, b:2', ' a:1 ,b:2, ', 'a:1,\r\nb:2\n', 'a:1\nb:2'])
    it(`accepts the list ${JSON.stringify(text)} in CONCORD_CONNECT and in clusters.yaml`, async () => {
      process.env['CONCORD_CONNECT'] = text;
      expect(await connect({})).to.deep.equal(['a:1', 'b:2']);
      writeClustersFile(`prod: ${JSON.stringify(text)}\n`);
      process.env['CONCORD_CONNECT'] = 'prod\n';
      expect(await connect({})).to.deep.equal(['a:1', 'b:2']);
    });

  it('uses CONCORD_NODES only where CONCORD_CONNECT would apply, and is unset or empty', async () => {
    Object.assign(process.env, { CONCORD_NODES: 'a:1,b:2', CONCORD_CONNECT: '' });
    expect(await connect({})).to.deep.equal(['a:1', 'b:2']);
    expect([await connect({}, false), await connect({ temp: true })]).to.deep.equal([[], []]);
    process.env['CONCORD_CONNECT'] = 'c:3';
    expect(await connect({})).to.deep.equal(['c:3']);
  });

  it('names CONCORD_NODES in the error if that variable is invalid', async () => {
    process.env['CONCORD_NODES'] = 'a:1,b';
    expect(await connect({}).catch((error: Error) => error.message)).to.match(/^CONCORD_NODES: Expected host:port/);
  });

  it("logs in as this machine's node only if CONCORD_NODES names its cluster and no secret is given", async () => {
    process.env['CONCORD_NODE_CONFIG'] = join(home, 'node.yaml');
    writeFileSync(
      join(home, 'node.yaml'),
      'listen: 0.0.0.0:1\nadvertise: a:1\njoin: b:2\ncert: cert.pem\nkey: key.pem',
    );
    writeFileSync(join(home, 'key.pem'), '');
    const loginOf = async (nodes: string, secretFile: string | null = null) => {
      process.env['CONCORD_NODES'] = nodes;
      const { connect, login } = await resolveAddresses({ ...DEFAULT_OPTIONS, secretFile }, true);
      expect(connect.join()).to.equal(nodes);
      return login.by;
    };
    for (const nodes of ['c:3,a:1', '127.0.0.1:1', 'localhost:1', 'b:2'])
      expect(await loginOf(nodes), nodes).to.equal('node');
    for (const nodes of ['c:3', 'localhost:2']) expect(await loginOf(nodes), nodes).to.equal('variable');
    expect(await loginOf('a:1', 'file')).to.equal('secret');
    process.env['CONCORD_SECRET'] = 'secret';
    expect(await loginOf('a:1')).to.equal('variable');
    delete process.env['CONCORD_NODES'];
    const { connect, login } = await resolveAddresses({ ...DEFAULT_OPTIONS, secretFile: 'file' }, true);
    expect([connect.length > 0, login]).to.deep.equal([true, { by: 'secret', file: 'file' }]);
  });

  it('ignores the quotes that an env file leaves in CONCORD_CONNECT', async () => {
    process.env['CONCORD_CONNECT'] = '"a:1, b:2"';
    expect(await connect({})).to.deep.equal(['a:1', 'b:2']);
  });

  it('rejects a list without an address instead of using the local cluster', async () => {
    process.env['CONCORD_CONNECT'] = ' , ';
    expect(await connect({}).catch((error: Error) => error.message)).to.contain('Expected host:port, got ""');
  });

  it('advises quotes for a secret_file that is a number', () => {
    writeClustersFile('prod: { nodes: "a:1", secret_file: 2024 }\n');
    expect(() => findNamedCluster('prod', clustersFilePath())).to.throw('put the value in quotes');
  });
});
