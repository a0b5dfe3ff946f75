/** Tests how a drill names nodes, verifies its faults and undoes them, on fake nodes. */
import { expect } from 'chai';
import { ConcordError } from '../../../../../protocol/errors.js';
import { formatDrillStep } from '../../../../../tui/cli/drill-mode.js';
import { INCLUDED_DRILLS } from '../../../../../tui/commands/definitions/batches.js';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { errorReply } from '../../../../../tui/commands/runtime/execute.js';
import { listNodeWords } from '../../../../../tui/commands/runtime/node-resolver.js';
import { countSteps } from '../../../../../tui/tools/batch/batch.js';
import { readDrill } from '../../../../../tui/tools/batch/included-batches.js';
import { parseBatch } from '../../../../../tui/tools/batch/read.js';
import { describeReply } from '../../../../../tui/tools/drill/step-text.js';
import { FakeDrillCluster } from '../../../../support/tui/fake-drill-cluster.js';

const FAILING_STEP = { run: 'size', expect: 7 };

function toDrill(steps: readonly unknown[], rest = {}) {
  return parseBatch(JSON.stringify({ version: 1, steps, ...rest }), 'd.yaml', { set: new Map() });
}

describe('timelines of the included drills', () => {
  for (const name of Object.keys(INCLUDED_DRILLS)) {
    const batch = readDrill(name);

    it(`verifies every fault of ${name}, on three and on five nodes`, async () => {
      for (const size of [3, 5]) {
        const cluster = new FakeDrillCluster(size);
        const { missed, faults, not_undone } = await cluster.runTimeline(batch);
        expect([...new Set(faults.map(({ verified }) => verified))]).to.deep.equal([true]);
        expect([missed, not_undone, cluster.problems, cluster.ids.length]).to.deep.equal([[], [], [], size]);
      }
    });

    it(`does not verify ${name} if its commands only report success`, async () => {
      const cluster = new FakeDrillCluster();
      cluster.pretends = 'reply';
      const { missed, faults } = await cluster.runTimeline(batch);
      expect(faults[0]).to.include({ verified: false });
      expect(missed.join()).to.include('the command reported success, but');
    });

    it(`leaves a healthy cluster if ${name} is cancelled before or during any step`, async () => {
      for (let step = 1; step <= countSteps(batch); step++)
        for (const isInFlight of [false, true]) {
          const cluster = new FakeDrillCluster();
          let started = 0;
          cluster.onCommand = () => started === step && cluster.interrupt.abort();
          const { not_undone } = await cluster.runTimeline(batch, () => {
            if (++started === step && !isInFlight) cluster.interrupt.abort();
          });
          expect([not_undone, cluster.problems, cluster.ids.length], `step ${step}`).to.deep.equal([[], [], 3]);
        }
    });
  }
});

describe('drill evidence', () => {
  it('has the old and the new leader and term, and the old and the new process', async () => {
    const { faults } = await new FakeDrillCluster().runTimeline(toDrill(['kill leader']));
    expect(faults[0]).to.deep.include({
      ...{ command: 'kill leader', fault: 'kill', nodes: ['n1'], verified: true },
      ...{ group: 's0', old_leader: 'n1', old_term: 1, new_leader: 'n2', new_term: 2 },
      evidence:
        'process 101 of n1 ended; n2 and n3 lost contact with it; n1 led s0 in term 1, then n2 in term 2; ' +
        'restarted as process 104',
    });
  });

  for (const [line, absence] of [
    ['partition leader', 'n1 still reaches its followers in s0'],
    ['partition leader --one-way', 'n1 still reaches its followers in s0'],
    ['fill leader', 'n1 still measures free space on its disk'],
  ] as const)
    it(`does not verify \`${line}\` if the nodes list the fault, but it has no effect`, async () => {
      const cluster = new FakeDrillCluster();
      cluster.pretends = 'listing';
      const [fault] = (await cluster.runTimeline(toDrill([line]))).faults;
      expect(fault?.verified).to.equal(false);
      expect(fault?.evidence).to.include(absence);
      expect(cluster.problems).to.deep.equal([]);
    });

  it('accepts a partition that the file heals before the cluster reacts', async () => {
    const cluster = new FakeDrillCluster();
    cluster.pretends = 'listing';
    const [fault] = (await cluster.runTimeline(toDrill(['partition leader', 'heal']))).faults;
    expect(fault).to.include({ verified: true, new_leader: null });
    expect(fault?.evidence).to.include('the fault ended before the cluster reacted');
  });

  it('lists a limited number of faults', async () => {
    const { faults } = await new FakeDrillCluster().runTimeline(toDrill([{ run: 'restart n2', repeat: 150 }]));
    expect(faults).to.have.lengthOf(101);
  });
});

describe('node words in a drill', () => {
  it('ends a fault on the node that the word named when the fault began', async () => {
    const cluster = new FakeDrillCluster(5);
    const lines = ['kill leader', 'pause leader', 'stop owner', 'start leader', 'resume leader', 'start owner'];
    await cluster.runTimeline(toDrill([...lines, 'kill follower', 'remove follower --force --yes']));
    expect(cluster.executed.join()).to.equal('kill n1,pause n2,stop n3,start n1,resume n2,start n3,kill n1,remove n1');
  });

  it("selects the Raft group of the drill's queue for the commands that name none", async () => {
    const cluster = new FakeDrillCluster();
    await cluster.runTimeline(toDrill(['nodes']));
    expect(cluster.context.view.focus).to.equal('s0');
  });

  it('treats a word as an ID if a node has that ID', () => {
    const command = parseCommand('partition follower | owner');
    expect(listNodeWords(command, ['follower', 'n2'])).to.deep.equal(['owner']);
    expect(listNodeWords(parseCommand('kill all'), ['all'])).to.deep.equal([]);
  });
});

describe('a drill step with several nodes', () => {
  it('skips the nodes that are already in the requested state', async () => {
    const cluster = new FakeDrillCluster(5);
    await cluster.runTimeline(toDrill(['kill n2', 'kill n2 n3', 'start n1 n2 n3']));
    expect(cluster.problems).to.deep.equal([]);
    expect(cluster.executed.map((line) => line.split(' ')[0])).to.deep.equal(['kill', 'kill', 'start', 'start']);
  });
});

describe('drill cleanup', () => {
  it('undoes every kind of fault after a failed step, and after the `finally` steps', async () => {
    const cluster = new FakeDrillCluster(5);
    const faults = [
      'partition n1',
      'slow n2 5ms',
      'lose n2 5%',
      'fill n3',
      'throw queue.produce',
      'pause n3',
      'stop n4',
    ];
    const { undone } = await cluster.runTimeline(toDrill([...faults, FAILING_STEP], { finally: ['nodes'] }));
    expect(cluster.problems).to.deep.equal([]);
    expect(cluster.executed.slice(-3)).to.deep.equal(['nodes', 'resume n3', 'start n4']);
    expect(undone).to.include.members(['resumed n3', 'started n4']);
  });

  it("keeps the user's faults, even on the same link or disk, and restores one that the drill has overwritten", async () => {
    const cluster = new FakeDrillCluster(5);
    await cluster.type('slow n1 5ms', 'slow n2 7ms --disk', 'partition n1 | n2 --one-way', 'kill n4', 'pause n5');
    const { problems } = cluster;
    await cluster.runTimeline(toDrill(['partition n1', 'slow n1 9ms', 'fill n2', FAILING_STEP]));
    expect(cluster.problems).to.have.members(problems);
  });

  it('keeps a fault that the user injects after the drill has ended the same one', async () => {
    const cluster = new FakeDrillCluster();
    const drill = toDrill(['fill n2', 'kill n3', 'heal n2', 'start n3', { sleep: '5s' }]);
    await cluster.runTimeline(drill, (line) => line.startsWith('sleep') && void cluster.type('fill n2', 'kill n3'));
    expect(cluster.problems).to.deep.equal(['n2 disk full', 'n3 down']);
  });

  it('rolls back a replacement whose removal has not begun', async () => {
    const cluster = new FakeDrillCluster();
    const { undone } = await cluster.runTimeline(toDrill(['kill n3', 'add', FAILING_STEP]));
    expect(undone).to.deep.equal(['started n3', 'removed n4']);
  });

  it('replaces a member that an unfinished drill has removed, but keeps the members of a finished drill', async () => {
    const unfinished = await new FakeDrillCluster().runTimeline(toDrill(['remove n3 --yes', FAILING_STEP]));
    expect(unfinished.undone).to.deep.equal(['added a replacement node']);
    expect((await new FakeDrillCluster().runTimeline(toDrill(['add']))).undone).to.deep.equal([]);
  });

  it('reports a fault that it cannot undo with the command that does, and undoes the others', async () => {
    const cluster = new FakeDrillCluster();
    cluster.onCommand = ({ word }) => {
      if (word === 'resume') throw new ConcordError('NO_KEEPER', 'the supervisor has exited');
    };
    const { undone, not_undone } = await cluster.runTimeline(toDrill(['pause n2', 'kill n3']));
    expect(undone).to.deep.equal(['started n3']);
    expect(not_undone).to.deep.equal([{ problem: 'n2 is paused (the supervisor has exited)', command: 'resume n2' }]);
  });

  it('only lists the commands after a second interrupt', async () => {
    const cluster = new FakeDrillCluster();
    const { not_undone } = await cluster.runTimeline(toDrill(['fill n2', 'kill n3', { sleep: '5s' }]), (line) => {
      if (line.startsWith('sleep')) for (const controller of [cluster.interrupt, cluster.forceStop]) controller.abort();
    });
    expect(not_undone.map(({ command }) => command)).to.deep.equal(['heal n2', 'start n3']);
    expect(cluster.problems).to.have.lengthOf(2);
  });
});

describe('drill steps as sentences', () => {
  const format = async (lines: readonly string[], columns: number) => {
    const batch = toDrill(lines);
    const { steps } = await new FakeDrillCluster().runTimeline(batch);
    const style = { colour: false, usesGlyphs: true, columns };
    return steps.map((step) => formatDrillStep({ ...step, ms: 1 }, 0, batch, style));
  };

  it('follows each command, and each action of the cleanup, with what it did', async () => {
    expect(await format(['kill leader', 'fill follower', 'start leader'], 100)).to.deep.equal([
      '   0.0 s ✓   1.0 ms  kill leader: killed n1 (the leader of s0)',
      '   0.0 s ✓   1.0 ms  fill follower: filled the disk of n3 (a follower of s0)',
      '   0.0 s ✓   1.0 ms  start leader: started n1',
      '   0.0 s ✓   1.0 ms  heal n3: the cleanup ended `fill` on n3',
    ]);
  });

  it('wraps a sentence below its command on a narrow screen', async () => {
    expect((await format(['partition leader'], 60))[0]?.split('\n')).to.deep.equal([
      '   0.0 s ✓   1.0 ms  partition leader: cut n1 (the leader',
      '                     of s0) off from n2 and n3',
    ]);
  });

  it('describes an expected error by its message', () => {
    const reply = errorReply('transfer n2', new ConcordError('ALREADY', 'n2 is already the leader of c'), 0);
    expect(describeReply(reply)).to.equal('n2 is already the leader of c');
  });
});
