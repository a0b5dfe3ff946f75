/** Mutations of the steps of `concord import` and `concord export`. */
import type { Mutation } from '../../mutation.js';

const source = 'a review of killed and refused steps';
const file = 'test/unit/tui/tools/import/steps.ci.test.ts';
const edit = (name: string, before: string, after: string) => [{ file: `tui/tools/import/${name}`, before, after }];

export const MOVE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'move-forgets-kept-children',
    description: 'After a clean-up of the source, --keep lets a parent run before its child.',
    source: 'the model of moves',
    edits: edit('flow-merge.ts', "findNew('unprocessed') && !defa", "findNew('unprocessed') && defa"),
    caughtBy: { file: 'test/unit/tui/tools/import/flows.test.ts', title: 'the child waits on the target' },
  },
  {
    name: 'move-cancel-unchecked',
    description: 'After a killed --prepare, --cancel resumes the source although the target is in use.',
    source,
    edits: edit('cancellation.ts', 'if (reason === undefined)', 'if (reason === undefined || last.record.isPreparing)'),
    caughtBy: { file, title: 'refuses --cancel without a write' },
  },
  {
    name: 'move-misses-removed-copies',
    description: 'After a killed copy, --cancel repeats the jobs that the target has run and removed.',
    source,
    edits: edit('cancellation.ts', 'if (count <= 0)', 'if (count <= 1)'),
    caughtBy: { file, title: 'refuses --cancel without a write' },
  },
  {
    name: 'move-undo-unchecked',
    description: 'The failed repeat of a killed --prepare resumes the source although the target is in use.',
    source,
    edits: edit('pauses.ts', '!copies.some(checkCancellation)', 'true'),
    caughtBy: { file, title: 'keeps the source paused if the repeat fails' },
  },
  {
    name: 'move-refusal-keeps-pause',
    description: 'A refusal after the pause leaves the live target paused.',
    source,
    edits: edit('pauses.ts', '!states.target.isPaused && withTimeout', 'false && withTimeout'),
    caughtBy: { file, title: 'restores both sides after a refusal that follows the pause' },
  },
  {
    name: 'move-partial-copy-definite',
    description: 'The error after a partial copy claims that the step had no effect.',
    source,
    edits: edit('import-error.ts', 'definite && !hasEffect', 'definite'),
    caughtBy: { file, title: 'marks an error as definite only if nothing has changed' },
  },
  {
    name: 'move-forgets-user-pause',
    description: 'After a killed --prepare, the move resumes a queue that the user had paused.',
    source,
    edits: edit('target-queue.ts', '(target.isPaused || record.isPreparing === true)', 'target.isPaused'),
    caughtBy: { file, title: 'pause after a kill of --prepare at any point' },
  },
  {
    name: 'move-ignores-early-resume',
    description: 'A step reports that both sides are paused although the target was resumed during the copy.',
    source,
    edits: edit('queue-writer.ts', 'await confirm(this.#copy);', ''),
    caughtBy: { file, title: 'if the target is resumed during the copy' },
  },
  {
    name: 'move-takes-deduplication-id',
    description: 'A dropped duplicate takes the deduplication id, so the repeat of a killed step copies it.',
    source: 'the model of a move',
    edits: edit('duplicates.ts', "idPair.winner = 'target';", 'continue;'),
    caughtBy: {
      file: 'test/unit/tui/tools/import/planner.test.ts',
      title: 'leaves a deduplication id with the duplicate that stays',
    },
  },
  {
    name: 'move-copies-lost-value',
    description: 'A large job that is removed after the plan is copied without its data.',
    source,
    edits: edit('job-values.ts', 'isCurrent &&= digestOf(text) === planned;', ''),
    caughtBy: { file: 'test/unit/tui/tools/import/job-values.test.ts', title: 'between the plan and the copy' },
  },
];
