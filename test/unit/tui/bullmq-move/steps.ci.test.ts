import { expect } from 'chai';
import type { CopyOptions } from '../../../../tui/bullmq-move/options.js';
import { failCall, type Hook, killAt, MemoryMove, type MemoryQueue } from '../../../moves/memory-move.js';

const PREPARE = { prepare: true };
const CANCEL = { cancel: true };
const REPLACE = { replace: true, yes: true };
const ALL = ['x', 'y', 'z'];
const STARTED = { processedOn: '2000' };

const resume = (queue: MemoryQueue) => Object.assign(queue, { isPaused: false });
const on =
  (event: string, act: () => unknown): Hook =>
  (current) =>
    current === event && act();
const failOnce = (index: number): Hook => {
  let count = 0;
  return () => count++ === index && failCall();
};

async function killDuringCopy(): Promise<MemoryMove> {
  const move = new MemoryMove();
  await move.step(PREPARE, killAt('Concord add z'));
  return move;
}

describe('the steps of a move', () => {
  const histories: Record<string, (move: MemoryMove) => Promise<unknown>> = {
    'a first move': async () => {},
    'a move after a cancelled one': (move) => move.step(PREPARE).then(() => move.step(CANCEL)),
    'a move after a return': (move) => move.finish().then(() => move.finish(REPLACE, 'export')),
  };
  for (const [history, setUp] of Object.entries(histories))
    describe(`in ${history}`, () => {
      /** Injects the fault at each call of a step in turn. */
      async function* failEverywhere(options: CopyOptions, fault: (index: number) => Hook, isPaused = false) {
        for (let index = 0; ; index++) {
          const move = new MemoryMove();
          await setUp(move);
          move.redis.isPaused = isPaused;
          if (!options.prepare) await move.step({ ...PREPARE, ...REPLACE });
          const observe = () => JSON.stringify([move.running, move.concord.waitingIds]);
          const before = observe();
          const { error, next } = await move.step({ ...options, ...REPLACE }, fault(index));
          if (error === undefined) return void expect(index).to.be.above(1);
          yield { move, error, next, hasChanged: observe() !== before };
        }
      }

      for (const [step, options] of Object.entries({ '--prepare': PREPARE, 'the last step': {}, '--cancel': CANCEL })) {
        it(`finishes after a kill of ${step} at any point`, async () => {
          for await (const { move } of failEverywhere(options, killAt)) {
            await move.finish(REPLACE);
            expect([move.running, move.concord.waitingIds]).to.deep.equal([['concord'], ALL]);
          }
        });

        it(`marks an error as definite only if nothing has changed, in ${step}`, async () => {
          for (const fault of [killAt, failOnce])
            for await (const { error, hasChanged } of failEverywhere(options, fault))
              expect(error.definite && hasChanged).to.equal(false);
        });
      }

      it('offers and accepts --cancel after a kill of --prepare at any point', async () => {
        for await (const { move, next } of failEverywhere(PREPARE, killAt)) {
          expect(next.includes('--cancel')).to.equal(move.redis.isPaused);
          expect((await move.step(CANCEL)).error).to.equal(undefined);
          expect([move.redis.isPaused, move.redis.waitingIds]).to.deep.equal([false, ALL]);
        }
      });

      it('resumes the source, and no copy, if any one call of --prepare fails', async () => {
        for await (const { move } of failEverywhere(PREPARE, failOnce))
          expect([move.redis.isPaused, move.concord.isPaused || move.concord.jobs.size === 0]).to.deep.equal([
            false,
            true,
          ]);
      });

      it("keeps the user's pause after a kill of --prepare at any point", async () => {
        for (const end of [(move: MemoryMove) => move.step(CANCEL), (move: MemoryMove) => move.finish(REPLACE)])
          for await (const { move } of failEverywhere(PREPARE, killAt, true)) {
            await end(move);
            expect([move.redis.isPaused, move.concord.isPaused || move.concord.jobs.size === 0]).to.deep.equal([
              true,
              true,
            ]);
          }
      });
    });

  const uses: [use: string, act: (target: MemoryQueue) => unknown, reason: string][] = [
    ['was resumed', resume, 'has been resumed'],
    ['has a new job', (target) => target.put('new'), 'jobs: new'],
    ['has an updated job', (target) => target.put('x', 'waiting', { data: '1' }), 'jobs: x'],
    ['has an active job', (target) => target.activeIds.add('x'), 'jobs: x'],
    ['has attempted a job', (target) => target.put('x', 'delayed', STARTED), 'jobs: x'],
    ['has completed a job', (target) => target.put('x', 'completed', STARTED), 'has been resumed'],
    ['has run and removed a job', (target) => target.jobs.delete('x'), 'up to 1 of these jobs can have run'],
  ];
  for (const [use, act, reason] of uses)
    describe(`after a killed --prepare whose target ${use}`, () => {
      it('refuses --cancel without a write', async () => {
        const move = await killDuringCopy();
        act(move.concord);
        const { error, next } = await move.step(CANCEL, (event) => /^(Redis|Concord)/.test(event) && failCall());
        expect(error?.message).to.contain('nothing was changed').and.contain(reason);
        expect(next).to.match(/import --prepare$/);
      });

      it('keeps the source paused if the repeat fails', async () => {
        const move = await killDuringCopy();
        act(move.concord);
        await move.step(PREPARE, on('Concord add z', failCall));
        expect(move.redis.isPaused).to.equal(true);
      });
    });

  it('resumes the source if the repeat of a killed --prepare fails, and the target is unused', async () => {
    const move = await killDuringCopy();
    await move.step(PREPARE, on('Concord add z', failCall));
    expect(move.running).to.deep.equal(['redis']);
  });

  for (const options of [PREPARE, { dryRun: true }, {}])
    it(`offers --cancel if ${JSON.stringify(options)} finds problems after a killed --prepare`, async () => {
      const move = await killDuringCopy();
      move.redis.put('corrupt', 'waiting', { progress: '{' });
      expect((await move.step(options)).next).to.match(/^fix the problems.*import --cancel$/);
      await move.step(CANCEL);
      expect(move.running).to.deep.equal(['redis']);
    });

  it('names the new jobs of the target, and the unfinished copy, if the source was resumed before --cancel', async () => {
    const move = await killDuringCopy();
    move.concord.put('new');
    resume(move.redis);
    expect((await move.step(CANCEL)).report?.notes.join())
      .to.contain('jobs: new')
      .and.contain('was unfinished');
  });

  it('warns of removed copies in the repeat of a killed --prepare, and then accepts --cancel', async () => {
    const move = await killDuringCopy();
    move.concord.jobs.delete('x');
    expect((await move.step(PREPARE)).report?.notes.join()).to.contain('runs again unless you remove it');
    await move.step(CANCEL);
    expect(move.running).to.deep.equal(['redis']);
  });

  for (const isRefused of [false, true])
    it(`suggests --replace after ${isRefused ? 'a refused' : 'an accepted'} --cancel if outdated jobs remain`, async () => {
      const move = new MemoryMove();
      await move.finish();
      await move.step({ ...PREPARE, ...REPLACE }, killAt('Redis pause'), 'export');
      if (isRefused) move.redis.put('new');
      expect((await move.step(CANCEL, undefined, 'export')).next).to.contain('--prepare --replace --yes');
    });

  it('refuses a second --cancel if the copies are running', async () => {
    const move = await killDuringCopy();
    await move.step(CANCEL);
    resume(move.concord);
    expect((await move.step(CANCEL)).error?.message).to.contain('has been resumed');
  });

  it('fails, and keeps the source paused, if the target is resumed during the copy', async () => {
    const move = new MemoryMove();
    const { error, next } = await move.step(
      PREPARE,
      on('Concord add z', () => resume(move.concord)),
    );
    expect(error?.message).to.match(/^the copy is incomplete: .* was resumed/);
    expect([move.running, error?.definite, next.includes('--cancel')]).to.deep.equal([['concord'], false, false]);
  });

  for (const isSourcePaused of [false, true])
    it(`restores both sides after a refusal that follows the pause, with a ${isSourcePaused ? 'paused' : 'running'} source`, async () => {
      const move = new MemoryMove();
      await move.finish();
      move.redis.isPaused = isSourcePaused;
      const { running } = move;
      const { error } = await move.step(
        PREPARE,
        on('Concord pause', () => move.redis.jobs.delete('x')),
      );
      expect(error?.message).to.match(/^nothing was copied: both sides/);
      expect([move.running, error?.definite, move.concord.record?.isDone]).to.deep.equal([running, true, true]);
    });

  for (const [flags, waitingIds] of [
    [{ keep: true }, ['x', 'z']],
    [REPLACE, ['y', 'z']],
    [{ keep: true, ...REPLACE }, ['x', 'z']],
  ] as const)
    it(`resolves a dispute with ${Object.keys(flags)} to ${waitingIds}`, async () => {
      const move = new MemoryMove();
      await move.finish();
      resume(move.redis).jobs.delete('x');
      move.concord.jobs.delete('y');
      await move.finish(flags);
      expect(move.concord.waitingIds).to.deep.equal(waitingIds);
    });
});
