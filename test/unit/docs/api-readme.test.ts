/** Tests that the API reference matches the library's declarations. `UPDATE=1` regenerates its pages. */
import { join } from 'node:path';
import { expect } from 'chai';
import * as library from '../../../protocol/client/index.js';
import { PRIORITY } from '../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_DEFAULTS } from '../../../protocol/schema/services/queues/queue-settings.js';
import { projectRoot } from '../../mutations/project-files.js';
import { parseDoc, readPublicExports, renderApiReference } from '../../support/docs/api-page.js';
import type { Declaration } from '../../support/docs/declarations.js';
import { expectReference, writeReference } from '../../support/docs/reference-pages.js';

/** Lists every declaration and nested member with its path, such as `Queue.dequeue.wait_ms`. */
function flattenWithPaths(
  declarations: readonly Declaration[],
  prefix = '',
): (Declaration & { readonly path: string })[] {
  return declarations.flatMap((declaration) => [
    { ...declaration, path: prefix + declaration.name },
    ...flattenWithPaths(declaration.members, `${prefix}${declaration.name}.`),
  ]);
}

describe('the API reference', () => {
  let allDeclarations: ReturnType<typeof flattenWithPaths>;

  before(() => {
    allDeclarations = flattenWithPaths(readPublicExports());
  });

  it('matches the declarations and their doc comments', () => {
    const directory = join(projectRoot(), 'protocol/client/docs/api');
    const reference = renderApiReference(readPublicExports());
    if (process.env['UPDATE'] === '1') writeReference(directory, reference);
    expectReference(directory, reference);
  });

  for (const [module, page] of [
    ['queues/new-types', 'queues.md'],
    ['new-service/types', 'connection.md'],
  ] as const)
    it(`lists an export of a new module ${module} in ${page}`, () => {
      const file = join(projectRoot(), `dist/protocol/client/${module}.d.ts`);
      const added = { file, name: 'Added', signature: 'type Added = 1', doc: 'A new type.', members: [] };
      const { index, pages } = renderApiReference([added]);
      expect(index).to.include(`(api/${page}#added)`);
      expect(pages.get(page)).to.include('## Added');
    });

  it('covers runtime exports, re-exported types, methods and inline options', () => {
    expect(allDeclarations.map(({ path }) => path)).to.include.members([
      ...Object.keys(library),
      'startTestCluster',
      'LockMode',
      'NodeState.bytes.log',
      'ConcordError.hint',
      'JobStatus.resultError',
      'Queue.dequeue.wait_ms',
    ]);
  });

  it('has a doc comment for every export and public member', () => {
    expect(allDeclarations.filter(({ doc }) => doc === '').map(({ path }) => path)).to.deep.equal([]);
  });

  it('states the default of every optional option', () => {
    const inline = allDeclarations
      .filter(({ signature }) => /^\w+[(<].*options\?: [^)]*\{/.test(signature))
      .flatMap(({ members, path }) => flattenWithPaths(members, `${path}.`));
    const options = [...allDeclarations.filter(({ path }) => /^\w+Options\./.test(path)), ...inline];
    const withoutDefault = options.filter(
      ({ signature, doc }) => /^\w+\?:/.test(signature) && parseDoc(doc).defaultValue === '',
    );
    expect(inline).to.not.deep.equal([]);
    expect(withoutDefault.map(({ path }) => path)).to.deep.equal([]);
  });

  it('documents default values that equal the constants in the code', () => {
    const defaults = {
      'AcquireOptions.wait_ms': library.WAIT_MS,
      'Lock.convert.wait_ms': library.WAIT_MS,
      'Semaphore.acquire.wait_ms': library.WAIT_MS,
      'JobOptions.priority': PRIORITY.normal,
      'ScheduleOptions.priority': PRIORITY.normal,
      'RetryPolicy.max_deliver': QUEUE_DEFAULTS.max_deliver,
      'RetryPolicy.backoff_ms': QUEUE_DEFAULTS.backoff_ms,
      'RetryPolicy.backoff_max_ms': QUEUE_DEFAULTS.backoff_max_ms,
      'RetryPolicy.jitter_percent': QUEUE_DEFAULTS.jitter_percent,
      'QueueSettings.visibility_ms': QUEUE_DEFAULTS.visibility_ms,
      'QueueSettings.dedup_window_ms': QUEUE_DEFAULTS.dedup_window_ms,
    };
    for (const [name, value] of Object.entries(defaults)) {
      const { defaultValue } = parseDoc(allDeclarations.find(({ path }) => path === name)?.doc ?? '');
      expect(Number.parseInt(defaultValue.replaceAll(',', ''), 10), name).to.equal(value);
    }
  });
});
