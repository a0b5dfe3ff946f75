/** Tests that a typed name resolves to an existing name that differs only in its Unicode normalization. */
import { expect } from 'chai';
import type { Files } from '../../../../../protocol/client/types.js';
import {
  createCommandContext,
  FakeCluster,
  type RecordedRequest,
  runLine,
} from '../../../../support/tui/command-fakes.js';

const [NFC_NAME, NFD_NAME] = ['caf\u00e9', 'cafe\u0301'];

/** Returns the name that a command line operates on if only the `existing` names exist. */
async function resolvedName(line: string, ...existing: readonly string[]): Promise<unknown> {
  const findByName = ({ argument, options }: RecordedRequest) => {
    const [name] = argument as [string?];
    return existing.includes(name ?? options?.queue ?? '') ? [] : null;
  };
  const cluster = new FakeCluster({
    'queue.list': ({ argument }: RecordedRequest) =>
      existing.filter((name) => (argument as [string])[0] === name).map((name) => [name]),
    'lock.find': findByName,
    'sem.find': findByName,
    'line.find': findByName,
  });
  const removed: string[] = [];
  const files: Partial<Files> = {
    versions: async (path) => (existing.includes(path) ? [{ version: 1, size: 1, sha256: '', age_ms: 0 }] : []),
    remove: async (path) => removed.push(path),
  };
  await runLine(createCommandContext(Object.assign(cluster, { files: files as Files })), line);
  const { argument, options } = cluster.requests.at(-1) ?? { argument: [], options: undefined };
  const { key, 0: first } = argument as { readonly key?: string; readonly 0?: string };
  return removed[0] ?? cluster.locks.held.at(-1)?.name ?? options?.queue ?? key ?? first;
}

describe('Unicode normalization of typed names', () => {
  for (const line of ['size NAME', 'acquire NAME', 'sem NAME set 2', 'rm NAME', 'evict NAME', 'ack s0.NAME.1.1'])
    it(`uses the form of the existing name: ${line}`, async () => {
      for (const typed of [NFC_NAME, NFD_NAME]) {
        expect(await resolvedName(line.replace('NAME', typed), NFD_NAME), typed).to.equal(NFD_NAME);
        expect(await resolvedName(line.replace('NAME', typed), NFC_NAME), typed).to.equal(NFC_NAME);
        expect(await resolvedName(line.replace('NAME', typed), NFC_NAME, NFD_NAME), 'if both exist').to.equal(typed);
        expect(await resolvedName(line.replace('NAME', typed)), 'if the name does not exist yet').to.equal(NFC_NAME);
      }
    });

  it('sends no extra query if the name is the same in NFC and NFD', async () => {
    const cluster = new FakeCluster({ 'queue.size': 0 });
    await runLine(createCommandContext(cluster), 'size jobs');
    expect(cluster.requests).to.have.lengthOf(1);
  });
});
