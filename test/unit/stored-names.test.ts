/** Names that look the same and are spelled with other characters: whoever types one of them means the one that there is. */
import { expect } from 'chai';
import type { Files } from '../../protocol/client/types.js';
import { type Asked, contextOf, FakeCluster, reply } from './terminal-fakes.js';

const [composed, taken] = ['caf\u00e9', 'cafe\u0301'];

/** The name that a line ends up with, where there are only these. */
async function nameIn(line: string, ...there: readonly string[]): Promise<unknown> {
  const named = ({ argument, options }: Asked) => {
    const [name] = argument as [string?];
    return there.includes(name ?? options?.queue ?? '') ? [] : null;
  };
  const cluster = new FakeCluster({
    'queue.list': ({ argument }: Asked) =>
      there.filter((name) => (argument as [string])[0] === name).map((name) => [name]),
    'lock.find': named,
    'sem.find': named,
    'line.find': named,
  });
  const removed: string[] = [];
  const files: Partial<Files> = {
    versions: async (path) => (there.includes(path) ? [{ version: 1, size: 1, sha256: '', age_ms: 0 }] : []),
    remove: async (path) => removed.push(path),
  };
  await reply(contextOf(Object.assign(cluster, { files: files as Files })), line);
  const { argument, options } = cluster.asked.at(-1) ?? { argument: [], options: undefined };
  const { key, 0: first } = argument as { readonly key?: string; readonly 0?: string };
  return removed[0] ?? cluster.locks.held.at(-1)?.name ?? options?.queue ?? key ?? first;
}

describe('Unicode normalization of typed names', () => {
  for (const line of ['size NAME', 'acquire NAME', 'sem NAME set 2', 'rm NAME', 'evict NAME', 'ack s0.NAME.1.1'])
    it(`uses the form of the existing name: ${line}`, async () => {
      for (const typed of [composed, taken]) {
        expect(await nameIn(line.replace('NAME', typed), taken), typed).to.equal(taken);
        expect(await nameIn(line.replace('NAME', typed), composed), typed).to.equal(composed);
        expect(await nameIn(line.replace('NAME', typed)), 'if the name does not exist yet').to.equal(composed);
      }
    });

  it('sends no extra query if the name has only one form', async () => {
    const cluster = new FakeCluster({ 'queue.size': 0 });
    await reply(contextOf(cluster), 'size jobs');
    expect(cluster.asked).to.have.lengthOf(1);
  });
});
