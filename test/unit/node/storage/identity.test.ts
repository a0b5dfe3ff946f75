/** Tests that a node's identity file is replaced atomically, and is rejected if it is corrupt. */
import { expect } from 'chai';
import type { Callback, Environment, FileError, FileSystem } from '../../../../node/environment/environment.js';
import { type LoadedIdentity, loadIdentity, persistIdentity } from '../../../../node/process/startup/load-identity.js';
import { StorageError } from '../../../../node/storage/errors.js';
import { type Identity, newIdentity, readIdentity, writeIdentity } from '../../../../node/storage/identity.js';
import { SimulatedDisk } from '../../../simulation/environment/disk.js';
import { stub } from '../../../support/stub.js';
import { VirtualTime, xorshiftRandom } from '../../../support/virtual-time.js';

const DIRECTORY = '/data/n1';
const IDENTITY_PATH = `${DIRECTORY}/identity.json`;
const env = stub<Environment>({ random: xorshiftRandom(7) });

const initialIdentity = newIdentity('demo', 'n1', 'a1');
const updatedIdentity: Identity = {
  ...initialIdentity,
  bootstrapped: true,
  firstMembers: ['n1', 'n2'],
  shards: 32,
  members: { n2: 'b2', n3: 'c3' },
  addresses: { n2: '127.0.0.1:7102', n3: '127.0.0.1:7103' },
  starts: ['1-00aa', '2-00bb'],
  met: { n2: '7-00cc' },
};

describe('node identity file', () => {
  let time: VirtualTime;
  let disk: SimulatedDisk;
  let files: FileSystem;

  beforeEach(() => {
    time = new VirtualTime();
    mount(new SimulatedDisk(time));
  });

  /** Mounts the disk and creates an empty data directory on it. */
  function mount(empty: SimulatedDisk): void {
    disk = empty;
    files = disk.mount();
    for (const [directory, parent] of [
      ['/data', '/'],
      [DIRECTORY, '/data'],
    ] as const) {
      files.makeDirectory(directory, () => {});
      files.syncDirectory(parent, () => {});
    }
    time.runAllDeferred();
  }

  function runSync<T>(call: (done: Callback<T>) => void): T {
    const outcome: { error?: FileError | null; value?: T } = {};
    call((error, value) => Object.assign(outcome, { error, value }));
    time.runAllDeferred();
    expect(outcome.error).to.equal(null);
    return outcome.value as T;
  }

  function write(identity: Identity): FileError | null | undefined {
    let outcome: FileError | null | undefined;
    writeIdentity(files, DIRECTORY, identity, (error) => {
      outcome = error;
    });
    time.runAllDeferred();
    return outcome;
  }

  function read(): Identity | FileError | null | undefined {
    let outcome: Identity | FileError | null | undefined;
    readIdentity(files, DIRECTORY, (error, identity) => {
      outcome = error ?? identity;
    });
    time.runAllDeferred();
    return outcome;
  }

  /** Writes arbitrary text to the path of the identity file. */
  function writeRaw(text: string): void {
    files.makeDirectory(DIRECTORY, () => {});
    files.open(IDENTITY_PATH, { create: true }, (_, file) => file.write(0, Buffer.from(text), () => {}));
    time.runAllDeferred();
  }

  function readError(): StorageError {
    const outcome = read();
    if (!(outcome instanceof StorageError)) throw new Error(`not rejected: ${JSON.stringify(outcome)}`);
    return outcome;
  }

  it('reads as null if the data directory is new or missing', () => {
    expect(read()).to.equal(null);
    files = new SimulatedDisk(time).mount();
    expect(read()).to.equal(null);
  });

  it('generates an identity for a new data directory, and keeps the directory and the identity after a power failure', () => {
    mount(new SimulatedDisk(time));
    const data = '/data/n2';
    const loadOwnIdentity = () =>
      runSync<LoadedIdentity | null>((done) =>
        loadIdentity({ ...env, files }, { id: 'n2', cluster: 'demo', data }, done),
      );
    const generated = loadOwnIdentity();
    expect([generated?.stored, generated?.identity.starts.length]).to.deep.equal([null, 1]);
    runSync((done) => persistIdentity(files, data, generated as LoadedIdentity, done));
    disk.crash({ random: xorshiftRandom(1), fate: 'lost' });
    files = disk.mount();
    const found = loadOwnIdentity();
    expect(found?.stored).to.deep.equal(generated?.identity);
    expect(found?.identity.starts, 'each start has its own boot ID').to.have.length(2);
  });

  it('fails with BAD_CONFIG if the identity belongs to another node or cluster', () => {
    write(initialIdentity);
    for (const other of [
      { id: 'other', cluster: 'demo' },
      { id: initialIdentity.node, cluster: 'other' },
    ]) {
      let failure: unknown;
      loadIdentity({ ...env, files }, { ...other, data: DIRECTORY }, (error) => {
        failure = error;
      });
      time.runAllDeferred();
      expect(failure).to.have.property('code', 'BAD_CONFIG');
    }
  });

  it('returns the identity that was written last', () => {
    expect(write(initialIdentity)).to.equal(null);
    expect(read()).to.deep.equal(initialIdentity);
    expect(write(updatedIdentity)).to.equal(null);
    expect(read()).to.deep.equal(updatedIdentity);
    expect(disk.openFiles).to.equal(0);
  });

  it('stores JSON with the version first and the field names of the first release', () => {
    write(updatedIdentity);
    const { crc, starts_crc, ...stored } = JSON.parse(disk.contents(IDENTITY_PATH).toString());
    const { bootstrapped: born, firstMembers: founders, ...others } = updatedIdentity;
    expect(stored).to.deep.equal({ version: 4, ...others, born, founders });
    expect(Object.keys(stored)[0]).to.equal('version');
    expect(crc).to.be.a('number');
    expect(starts_crc).to.be.a('number');
  });

  it('reads the format of release b0681a1, which has no boot IDs', () => {
    write(updatedIdentity);
    const { starts, met, starts_crc, ...released } = JSON.parse(disk.contents(IDENTITY_PATH).toString());
    files.remove(IDENTITY_PATH, () => {});
    writeRaw(JSON.stringify(released));
    expect(read()).to.deep.equal({ ...updatedIdentity, starts: [], met: {} });
  });

  it('stores direct addresses under their own checksum, which earlier releases ignore', () => {
    const readFile = () => JSON.parse(disk.contents(IDENTITY_PATH).toString());
    write(updatedIdentity);
    const earlier = readFile();
    const identity = { ...updatedIdentity, direct: { n2: '10.0.0.2:7101' } };
    write(identity);
    expect(read()).to.deep.equal(identity);
    const stored = readFile();
    expect(stored).to.deep.include(earlier);
    files.remove(IDENTITY_PATH, () => {});
    writeRaw(JSON.stringify({ ...stored, direct: { n2: '10.0.0.3:7101' } }));
    expect(readError().code).to.equal('ROT');
  });

  it('detects any flipped bit that changes the contents', () => {
    const text = JSON.stringify(updatedIdentity);
    for (let bit = 0; bit < 8 * text.length; bit++) {
      write(updatedIdentity);
      disk.flipBit(IDENTITY_PATH, bit);
      const found = read();
      if (found instanceof StorageError) expect(found.code).to.equal('ROT');
      else expect(found).to.deep.equal(updatedIdentity);
    }
  });

  it('advises replacing the node if the file is corrupt, because no restart repairs it', () => {
    writeRaw('{');
    expect(readError().message).to.include('concord remove').and.not.include('resyncs from them');
  });

  it('survives a power failure after the write completes', () => {
    write(updatedIdentity);
    disk.crash({ random: xorshiftRandom(1), fate: 'lost' });
    files = disk.mount();
    expect(read()).to.deep.equal(updatedIdentity);
  });

  it('makes an identity durable when reading it, even if the writer crashed before syncing', () => {
    write(initialIdentity);
    disk.faults.fail({ operation: 'syncDirectory', code: 'EIO' });
    expect(write(updatedIdentity)?.code).to.equal('EIO');
    disk.kill();
    files = disk.mount();
    expect(read()).to.deep.equal(updatedIdentity);
    disk.crash({ random: xorshiftRandom(1), fate: 'lost' });
    files = disk.mount();
    expect(read()).to.deep.equal(updatedIdentity);
  });

  it('contains either the old or the new identity after a power failure at any step of a write', () => {
    const seen = new Set<boolean>();
    for (let seed = 1; seed <= 20; seed++)
      for (let steps = 0; steps < 14; steps++) {
        mount(new SimulatedDisk(time));
        write(initialIdentity);
        writeIdentity(files, DIRECTORY, updatedIdentity, () => {});
        for (let i = 0; i < steps; i++) time.runOneDeferred();
        disk.crash({ random: xorshiftRandom(seed) });
        time.runAllDeferred();
        files = disk.mount();
        const found = read();
        expect(found).to.deep.equal((found as Identity).bootstrapped ? updatedIdentity : initialIdentity);
        seen.add((found as Identity).bootstrapped);
      }
    expect([...seen].sort()).to.deep.equal([false, true]);
  });

  it('reports a disk error during a write', () => {
    disk.faults.fail({ operation: 'sync', code: 'EIO' });
    expect(write(initialIdentity)?.code).to.equal('EIO');
    expect(read()).to.equal(null);
  });

  it('rejects an unknown format version and suggests a remedy', () => {
    writeRaw(JSON.stringify({ ...initialIdentity, version: 5 }));
    expect(readError().code).to.equal('FORMAT');
    expect(readError().message).to.match(/format 5.*Run the version of Concord that wrote it/);
  });

  const corruptFiles: [string, string][] = [
    ['an empty file', ''],
    ['invalid JSON', '{"version":2,'],
    ['JSON that is not an object', '[1]'],
    ['null', 'null'],
    ['a missing version', JSON.stringify(initialIdentity)],
    ['a missing field', JSON.stringify({ version: 4, ...initialIdentity, incarnation: undefined })],
    ['a field of the wrong type', JSON.stringify({ version: 4, ...initialIdentity, born: 'yes' })],
    ['members of the wrong type', JSON.stringify({ version: 4, ...initialIdentity, members: { n1: 7 } })],
    ['an oversized file', `${JSON.stringify({ version: 4, ...initialIdentity })}${' '.repeat(1 << 17)}`],
  ];
  for (const [name, text] of corruptFiles)
    it(`rejects as corrupt: ${name}`, () => {
      writeRaw(text);
      expect(readError().code).to.equal('ROT');
      expect(readError().path).to.equal(IDENTITY_PATH);
    });
});
