/** Tests when `compact --purge --absent` passes a text as absent. The nodes' responses are faked. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { SearchReport } from '../../../../protocol/schema/compaction.js';
import { stub } from '../../../support/stub.js';
import { createCommandContext, runLine } from '../../../support/tui/command-fakes.js';

const SIZES = { store: 1, files: 0 };
const NOTHING: SearchReport = { groups: ['c', 's0'], findings: [], truncated: false };
const LINE = 'compact --purge --absent ada --absent bob --yes';

/** Runs a line on two nodes. `findingsOf` gives the response of a node to the admin request `findings`. */
async function run(line: string, findingsOf: (node: unknown, from: number) => SearchReport | null = () => NOTHING) {
  const searched: unknown[] = [];
  const respond = (word: string, { absent, from }: { absent: string[]; from: number }, node: unknown) => {
    if (word === 'findings') return findingsOf(node, from);
    if (word === 'compact') searched.push(absent);
    return word === 'prune_tokens' ? NOTHING.groups : { step: 'done', before: SIZES, after: SIZES, error: null };
  };
  const cluster = stub<Cluster>({
    members: ['n1', 'n2'].map((id) => stub<Cluster['members'][number]>({ id })),
    groups: NOTHING.groups,
    groupOf: () => 's0',
    command: async () => stub<never>({ value: null } as never),
    admin: async (word, argument, options) => stub({ value: respond(word, argument as never, options?.node) }),
  });
  return { ...(await runLine(createCommandContext(cluster), line)), searched };
}

describe('compact --purge --absent', () => {
  it('passes if all nodes have searched for all texts and found nothing, and states what it cannot see', async () => {
    const { error, unwell, notes, searched } = await run(LINE);
    expect([error, unwell, searched.join(' ')]).to.eql([null, undefined, 'ada,bob ada,bob']);
    expect(notes?.join()).to.include('cannot see into compressed, encrypted');
  });

  it('fails if only one node has a finding', async () => {
    const findings = [{ kind: 'job', name: 'mail', id: 7, part: 'body' }] as const;
    const reply = await run(LINE, (node, from) => (node === 'n2' && from === 0 ? { ...NOTHING, findings } : NOTHING));
    expect(reply).to.deep.nested.include({ unwell: true, 'result[0].found': [], 'result[1].found': findings });
  });

  it('fails if a node runs a release that cannot search', async () => {
    const reply = await run(LINE, (node) => {
      if (node === 'n2') throw new ConcordError('UNKNOWN_COMMAND', 'unknown admin request findings');
      return NOTHING;
    });
    expect(reply).to.nested.include({ unwell: true, 'result[1].found': null });
    expect(reply).to.have.nested.property('result[1].error').that.includes('upgrade the node');
  });

  it('fails if a node has lost its findings', async () => {
    expect(await run(LINE, (node) => (node === 'n1' ? null : NOTHING))).to.include({ unwell: true });
  });

  it('fails if a shard has moved past the search', async () => {
    const { unwell, notes } = await run(LINE, () => ({ ...NOTHING, groups: ['c'] }));
    expect([unwell, notes]).to.eql([true, ['no node has searched s0: check `health`, then retry']]);
  });

  for (const line of [
    'compact --absent ada',
    'compact n1 --purge --absent ada --yes',
    `${LINE} --absent ""`,
    `${LINE} --absent " "`,
  ])
    it(`rejects ${line} before it purges`, async () => {
      const { error, searched } = await run(line);
      expect([error?.code, searched]).to.eql(['USAGE', []]);
    });
});
