/** Tests the users in the coordination group, and their secrets, of which the cluster stores only hashes. */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { checkArgumentVersion } from '../../../../../node/requests/version-check.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../../protocol/schema/operations.js';
import { generateSecret, hashSecret, parseSecret } from '../../../../../protocol/secrets/secret.js';
import { encodeEnvelope } from '../../../../../protocol/wire/envelope.js';
import { positionAt, startMachine } from '../../../../support/services/test-replica.js';

const CA_FINGERPRINT = Buffer.alloc(16, 7);
const CLUSTER_IDENTITY = { tls_name: 'concord', authorityId: CA_FINGERPRINT };
const JOBS_PERMISSIONS = [['write', 'queue', 'jobs']] as const;

describe('secret format', () => {
  it("encodes the user, the cluster name and the fingerprint of the cluster's CA", () => {
    const { text } = generateSecret('resizer', CLUSTER_IDENTITY);
    expect(text).to.match(/^resizer@concord\/[\w-]{43}$/);
    expect(parseSecret(text)).to.deep.equal({ user: 'resizer', ...CLUSTER_IDENTITY, text });
    expect(generateSecret('resizer', CLUSTER_IDENTITY).text).to.not.equal(text);
  });

  it('rejects a secret with missing or extra characters', () => {
    const { text } = generateSecret('resizer', CLUSTER_IDENTITY);
    for (const malformed of [
      '',
      'resizer',
      text.slice(1 + 'resizer'.length),
      text.slice(0, -1),
      `${text}A`,
      `${text} `,
      `a b${text}`,
    ])
      expect(parseSecret(malformed), malformed).to.equal(undefined);
  });
});

describe('user service', () => {
  const tables = new Tables();
  let { machine, users } = createCoordinationMachine(tables);
  startMachine(machine);
  let index = 0;
  let lane = 0;

  function runCommand<N extends OperationName>(name: N, argument: ArgumentOf<N>, time = 0): unknown {
    const isOpen = name === 'session.open';
    const position = { group: 'c', session: isOpen ? 0 : 1, lane: isOpen ? 0 : ++lane, confirmed: 0, deadline_ms: 0 };
    const target = { name: '', fence: '', principal: '' };
    const body = encode(argument);
    const bytes = encodeEnvelope({ ...position, ...target, operation: OPERATIONS[name].number, body });
    const { outcome } = machine.applyEntry(encodeCommandEntry(bytes), positionAt(++index, time));
    return outcome?.form === 'result' ? decode(outcome.bytes) : outcome?.form === 'rejection' ? outcome.code : outcome;
  }
  const [firstHash, secondHash, thirdHash] = ['1', '2', '3'].map((text) => hashSecret(text)) as [
    Buffer,
    Buffer,
    Buffer,
  ];
  before(() => runCommand('session.open', ['operator', 10_000]));

  it('creates a user with permissions and a secret, and keeps the old secret valid during a rotation', () => {
    expect(runCommand('user.set', ['resizer', JOBS_PERMISSIONS as never, 0, firstHash, 0])).to.deep.equal([
      JOBS_PERMISSIONS,
      1,
    ]);
    expect(runCommand('user.set', ['resizer', null, 1, secondHash, 0])).to.deep.equal([JOBS_PERMISSIONS, 2]);
    expect([firstHash, secondHash, thirdHash].map((hash) => users.verifySecret('resizer', hash))).to.deep.equal([
      true,
      true,
      false,
    ]);
    expect(runCommand('user.set', ['resizer', null, 1, null, 0])).to.deep.equal([JOBS_PERMISSIONS, 1]);
    expect([firstHash, secondHash].map((hash) => users.verifySecret('resizer', hash))).to.deep.equal([false, true]);
    expect(users.verifySecret('nobody', firstHash)).to.equal(false);
  });

  for (const [permission, since] of [
    [['backup', '', ''], 4],
    [['produce', 'queue', 'jobs'], 11],
    [['consume', 'queue', 'jobs'], 11],
    [['monitor', '', ''], 11],
  ] as const)
    it(`rejects the permission ${permission[0]} under rules ${since - 1}, and accepts it after the switch`, () => {
      const { machine: fresh } = createCoordinationMachine();
      const apply = (entryIndex: number, version: number, session: number, name: OperationName, argument: unknown) => {
        const position = {
          group: 'c',
          session,
          lane: entryIndex - 1,
          confirmed: 0,
          deadline_ms: 0,
          name: '',
          fence: '',
        };
        const envelope = { ...position, principal: '', operation: OPERATIONS[name].number, body: encode(argument) };
        return fresh.applyEntry(encodeCommandEntry(encodeEnvelope(envelope)), {
          index: entryIndex,
          term: 1,
          time: 0,
          version,
        }).outcome;
      };
      const user = ['ann', [permission], 0, null, 0];
      apply(1, since - 1, 0, 'session.open', ['operator', 10_000]);
      expect(apply(2, since - 1, 1, 'user.set', user)).to.deep.equal(apply(3, since - 1, 1, 'user.set', ['malformed']));
      expect(apply(4, since, 1, 'user.set', user)?.form).to.equal('result');
    });

  it('rejects a new user without permissions, with an invalid name or with an invalid hash', () => {
    expect(runCommand('user.set', ['new', null, 0, firstHash, 0])).to.equal('NO_SUCH_USER');
    expect(runCommand('user.set', ['a@b', [], 0, firstHash, 0])).to.equal('INVALID');
    expect(runCommand('user.set', ['new', [], 0, Buffer.alloc(4), 0])).to.equal('INVALID');
  });

  it('removes a temporary user exactly when its TTL expires', () => {
    runCommand('user.set', ['join-1', [['join', '', '']], 0, thirdHash, 60_000], 1000);
    expect(machine.deadline()).to.be.at.most(61_000);
    runCommand('user.set', ['other', [], 0, null, 0], 60_999);
    expect(users.verifySecret('join-1', thirdHash)).to.equal(true);
    runCommand('user.set', ['other', [], 0, null, 0], 61_000);
    expect(users.verifySecret('join-1', thirdHash)).to.equal(false);
  });

  it("records the CA of each secret, and can keep a user's secret for the old CA during a CA rotation", () => {
    const next = Buffer.alloc(16, 8);
    const listAuthorities = () => {
      const outcome = machine.read(OPERATIONS['user.authorities'].number, encode(['cat', 1]));
      return outcome.form === 'result' ? (decode(outcome.bytes) as [unknown[]])[0] : outcome;
    };
    runCommand('user.set', ['dan', [], 0, firstHash, 0], 61_000);
    for (const hash of [secondHash, thirdHash]) runCommand('user.secret', ['dan', hash, next, true], 61_000);
    expect(listAuthorities()).to.deep.equal([['dan', [next, null]]]);
    expect([firstHash, secondHash, thirdHash].map((hash) => users.verifySecret('dan', hash))).to.deep.equal([
      true,
      false,
      true,
    ]);
    runCommand('user.secret', ['dan', secondHash, next, false], 61_000);
    runCommand('user.set', ['dan', JOBS_PERMISSIONS as never, 2, null, 0], 61_000);
    expect(listAuthorities()).to.deep.equal([['dan', [next, next]]]);
    expect(runCommand('user.secret', ['dan', secondHash, Buffer.alloc(3), false], 61_000)).to.equal('INVALID');
    expect(runCommand('user.secret', ['nobody', secondHash, next, false], 61_000)).to.equal('NO_SUCH_USER');
  });

  it('restores users after a restart', () => {
    const restoredTables = new Tables();
    const restarted = createCoordinationMachine(restoredTables);
    for (const [key, value] of tables.rows()) restoredTables.loadRow(key, value);
    restarted.machine.onRestored(61_000);
    ({ machine, users } = restarted);
    expect(users.verifySecret('resizer', secondHash)).to.equal(true);
    expect(users.find('dan')?.authorities).to.have.length(2);
    expect(restoredTables.fingerprint()).to.equal(tables.fingerprint());
  });

  it('removes a user, and returns null for a repeated removal', () => {
    expect(runCommand('user.remove', ['resizer'])).to.equal('resizer');
    expect(runCommand('user.remove', ['resizer'])).to.equal(null);
    expect(users.find('resizer')).to.equal(undefined);
  });
});

describe('a grant while a member runs release 0.10.0', () => {
  const replica = { findOutdatedMember: (version: number) => (version > 10 ? 'n3' : '') };
  const refusalOf = (permission: readonly string[]) =>
    checkArgumentVersion(replica, OPERATIONS['user.set'].number, encode(['ann', [permission], 0, null, 0]))?.message;

  it('is refused with the member to upgrade only if it has produce, consume or monitor', () => {
    for (const permission of [
      ['produce', 'queue', 'jobs'],
      ['consume', 'queue', 'jobs'],
      ['monitor', '', ''],
    ])
      expect(refusalOf(permission)).to.match(/^n3 is not known to run a release .*: upgrade that node first$/);
    expect(refusalOf(['write', 'queue', 'jobs'])).to.equal(undefined);
  });
});
