/** Tests reading secrets from strings, bytes, functions and files, including the error messages. */
import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { generateSecret } from '../../../../protocol/secrets/secret.js';
import { type SecretSource, SecretStore } from '../../../../protocol/secrets/secret-store.js';
import { parseSecrets, SECRET_VARIABLES } from '../../../../protocol/secrets/secret-text.js';
import { createLoginEnv } from '../../../../tui/config/login.js';

const CLUSTER_IDENTITY = { tls_name: 'concord', authorityId: Buffer.alloc(16, 7) };
const SECRET = generateSecret('ann', CLUSTER_IDENTITY).text;
const NEXT_SECRET = generateSecret('ann', CLUSTER_IDENTITY).text;

describe('parsing a secret', () => {
  const utf16 = (text: string) => Buffer.from(text, 'utf16le');

  it('accepts a string or UTF-8, with or without a byte order mark', () => {
    for (const text of [SECRET, `${SECRET}\r\n`, `\uFEFF${SECRET}\r\n`])
      for (const value of [text, Uint8Array.from(Buffer.from(text))])
        expect(parseSecrets(value, 'it')[0].text).to.equal(SECRET);
  });

  it('reports the source and the cause of an error in one line, without the secret', () => {
    const cases: [unknown, string][] = [
      [' \n', 'is empty'],
      [utf16(SECRET), 'iconv -f UTF-16'],
      [Buffer.concat([Buffer.from(`${SECRET}\n`), utf16(`\uFEFF${NEXT_SECRET}\r\n`)]), 'is not UTF-8'],
      [`"${SECRET}"`, 'in quotes'],
      [`'${SECRET}'\n`, 'in quotes'],
      [`CONCORD_SECRET=${SECRET}`, 'an assignment'],
      [SECRET.slice(0, -3), '40 characters after the slash'],
      [`10.0.0.1:7101/${SECRET}`, 'an invitation'],
      [`${SECRET}\n${generateSecret('bob', CLUSTER_IDENTITY).text}`, 'different users'],
      [`${SECRET}\n${SECRET.replace('@concord/', '@renamed/')}`, 'different cluster names'],
      [`secret ${SECRET}`, 'other text'],
      [Buffer.alloc(70_000), 'larger than 64 KiB'],
      [{ secret: SECRET }, 'got object'],
      [null, 'got null'],
    ];
    for (const [value, cause] of cases)
      expect(() => parseSecrets(value, 'the source'))
        .to.throw(cause)
        .with.property('message')
        .that.matches(/^the source [^\n]+$/)
        .and.does.not.contain(SECRET.slice(12, 24));
  });
});

describe('the secret store', () => {
  let source: () => unknown;
  let warnings: string[];
  let store: SecretStore;
  const refresh = () => new Promise<Error | null>((resolve) => store.refresh(resolve));

  beforeEach(async () => {
    source = async () => Buffer.from(SECRET);
    warnings = [];
    const options = { timeout_ms: 10, warn: (text: string) => void warnings.push(text) };
    store = await SecretStore.open((() => source()) as SecretSource, 60_000, options);
    await setImmediate();
  });

  const failures: Record<string, readonly [() => unknown, string]> = {
    throws: [() => JSON.parse('{'), 'function failed: '],
    rejects: [() => Promise.reject(new Error(`cannot use\n${SECRET}`)), 'cannot use ann@concord/REDACTED'],
    'rejects with a plain object': [() => Promise.reject({ vault: 'login' }), 'a value without a message'],
    hangs: [() => new Promise(() => {}), 'did not return within 10 ms'],
    'returns no secret': [async () => undefined, 'got undefined'],
  };
  for (const [name, [failing, cause]] of Object.entries(failures))
    it(`warns once and recovers if the source function ${name}`, async () => {
      source = failing;
      expect((await refresh())?.message).to.contain(cause);
      await refresh();
      expect(store.problem).to.contain(cause);
      expect(warnings).to.have.length(1);
      expect(store.current[0].text).to.equal(SECRET);
      source = () => NEXT_SECRET;
      expect([await refresh(), store.problem, store.current[0].text]).to.deep.equal([null, undefined, NEXT_SECRET]);
    });

  it('shares one call of an async source function among concurrent refreshes', async () => {
    let calls = 0;
    source = async () => (++calls === 1 ? NEXT_SECRET : '');
    expect(await Promise.all([refresh(), refresh(), refresh()])).to.deep.equal([null, null, null]);
    expect(calls).to.equal(1);
  });

  it('uses a secret that the source function returns after the timeout, unless a later call has already returned one', async () => {
    const resolvers: ((text: string) => void)[] = [];
    source = () => new Promise((resolve) => resolvers.push(resolve));
    await refresh();
    await refresh();
    const third = refresh();
    resolvers[1]?.(NEXT_SECRET);
    expect(await third).to.equal(null);
    resolvers[0]?.(SECRET);
    await setImmediate();
    expect(store.current[0].text).to.equal(NEXT_SECRET);
  });

  it('does not call back after a refresh is cancelled', async () => {
    let isCalled = false;
    store.refresh(() => (isCalled = true)).cancel();
    await refresh();
    expect(isCalled).to.equal(false);
  });
});

describe('--secret-file', () => {
  let directory = '';
  const identityOf = (file: string) => createLoginEnv({ by: 'secret', file }).env.network.identity;

  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'concord-secret-'));
  });
  after(() => rmSync(directory, { recursive: true }));

  it('reports the file and the cause if the file is missing, a directory or too large', () => {
    expect(() => identityOf(join(directory, 'none'))).to.throw(/secret file .*none cannot be read: no such file/);
    expect(() => identityOf(directory)).to.throw('it is a directory');
    expect(() => identityOf('/dev/zero')).to.throw('larger than 64 KiB');
  });

  it('does not print a secret that was given instead of a path', () => {
    expect(() => identityOf(SECRET)).to.throw('ann@concord/REDACTED cannot be read');
  });

  it('reads a regular file again for each connection', async () => {
    const file = join(directory, 'secret');
    writeFileSync(file, SECRET);
    const identity = identityOf(file);
    writeFileSync(file, NEXT_SECRET);
    await new Promise((resolve) => identity?.source?.refresh(resolve));
    expect(`${identity?.secret()}`).to.equal(NEXT_SECRET);
  });

  describe('replaced by CONCORD_SECRET_FILE', () => {
    const logIn = () => createLoginEnv({ by: 'variable' }).env.network.identity;
    const file = () => join(directory, 'from-variable');
    beforeEach(() => {
      writeFileSync(file(), SECRET);
      process.env['CONCORD_SECRET_FILE'] = file();
    });
    afterEach(() => {
      for (const name of SECRET_VARIABLES) delete process.env[name];
    });

    it('reads the file again for each connection', async () => {
      const identity = logIn();
      writeFileSync(file(), NEXT_SECRET);
      await new Promise((resolve) => identity?.source?.refresh(resolve));
      expect(`${identity?.secret()}`).to.equal(NEXT_SECRET);
    });

    it('fails if CONCORD_SECRET is set too, unless a flag names the file', () => {
      process.env['CONCORD_SECRET'] = NEXT_SECRET;
      expect(logIn).to.throw('CONCORD_SECRET and CONCORD_SECRET_FILE are both set');
      expect(`${identityOf(file())?.secret()}`).to.equal(SECRET);
    });
  });

  it('reads a FIFO once and keeps the secret for reconnects', async () => {
    const file = join(directory, 'fifo');
    spawnSync('mkfifo', [file]);
    spawn('sh', ['-c', 'echo "$S" > "$F"'], { env: { ...process.env, S: SECRET, F: file } });
    const identity = identityOf(file);
    expect(await new Promise((resolve) => identity?.source?.refresh(resolve))).to.equal(null);
    expect(`${identityOf(file)?.secret()}`).to.equal(SECRET);
  });
});
