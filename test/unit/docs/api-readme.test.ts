/** Tests that the API reference matches the library's declarations. `UPDATE=1` regenerates its pages. */
import { join } from 'node:path';
import { expect } from 'chai';
import * as library from '../../../protocol/client/index.js';
import { PRIORITY } from '../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_DEFAULTS } from '../../../protocol/schema/services/queues/queue-settings.js';
import { projectRoot } from '../../mutations/project-files.js';
import { parseDoc, readPublicExports, renderApiReference } from '../../support/docs/api-page.js';
import type { Declaration } from '../../support/docs/declarations.js';
import { withDeclaredValues } from '../../support/docs/declared-values.js';
import { expectReference, writeReference } from '../../support/docs/reference-pages.js';

/** Phrases of doc comments, by path. The markers are here, because editors show the comments to users. */
const QUOTED_LIMITS = [
  ['Cache', 'up to 1,000,000<!--=GENERATED_KEYS_MAX--> keys'],
  ['Cache.get', 'after 32<!--=ABSENT_LOOKUPS_MAX--> reads'],
  ['Cache.get', 'fewer than 8<!--=VERSION_READS_MIN--> reads'],
  ['Cache.getOrSet', 'waiting for 2<!--=AWAITED_LOADS_MAX--> loads'],
  ['Cache.increment', '±1,048,576<!--=BATCHED_STEP_MAX-->'],
  ['CallOptions', 'at most 16 MiB<!--=session_bytes_max-->'],
  ['Cluster', 'at least 10 s<!--=QUEUED_PATIENCE_MS-->'],
  ['Cluster', 'after 2 s<!--=HEDGE_INITIAL_INTERVAL_MS-->'],
  ['Cluster.transaction', 'up to 16 KiB<!--=transaction_snapshot_bytes_max-->'],
  ['Durability', 'timeout or 45 s<!--=AT_MOST_ONCE_RETRY_WINDOW_MS-->'],
  ['DurableSteps', 'up to 2 KiB<!--=FIELDS_BYTES_MAX-->'],
  ['DurableSteps', 'up to 500 ms<!--=LATE_BRANCH_WAIT_MS-->'],
  ['Files', 'up to 64 KiB<!--=small_file_bytes_max--> takes'],
  ['Files.append', 'more than 512 KiB<!--=chunk_bytes_max-->'],
  ['FileSource', 'use 75<!--=OPEN_FILES_PERCENT--> %'],
  ['JobAdmin.cancel', '30 s<!--=GROUP_HOLD_GRACE_MS--> more'],
  ['KeyWatch', '10,000<!--=prefix_changes_max--> changes'],
  ['KeyWatch', '(16<!--=KEY_CHANGES_MAX--> for a single key)'],
  ['ListingOptions.n', 'above 10,000<!--=UNLIMITED_LISTING_JOBS_MAX--> jobs'],
  ['ListingOptions.n', 'or 64 MiB<!--=UNLIMITED_LISTING_BYTES_MAX-->'],
  ['Queue', 'about 60 kB<!--=batch_bytes_max-->'],
  ['Queue.work', 'at most 30 s<!--=CONFIRMATION_MS_MAX-->'],
  ['ScheduleOptions.every_ms', 'Below 1,000<!--=CATCH_UP_INTERVAL_MS_MIN-->'],
  ['Task', 'up to 3 s<!--=session-keeper:DRAIN_TIMEOUT_MS-->'],
  ['WorkOptions.signals', 'by 25 s<!--=FOREIGN_WORK_MS-->'],
  ['WorkOptions.signals', 'within 0.2 s<!--=SIGNAL_DEBOUNCE_MS-->'],
  ['WriteOptions', 'and 200 bytes<!--=EVICTABLE_KEY_OVERHEAD_BYTES-->'],
] as const;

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

  it('keeps the paragraphs and lists of a doc comment', () => {
    const page = renderApiReference(readPublicExports()).pages.get('file-storage.md');
    expect(page).to.include('\n\nAn upload fails with INVALID if its stream:\n- was already consumed');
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

  it('documents limits that equal the constants in the code', () => {
    for (const [name, phrase] of QUOTED_LIMITS) {
      const { doc } = allDeclarations.find(({ path }) => path === name) ?? {};
      expect(doc, name).to.include(withDeclaredValues(phrase).replace(/<!--.*-->/, ''));
    }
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
