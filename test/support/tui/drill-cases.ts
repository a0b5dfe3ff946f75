/** Tests an included drill on real nodes. The tests intercept its faults between the commands and the cluster. */
import { expect } from 'chai';
import type { Cluster } from '../../../protocol/client/types.js';
import { createSessions, realClock } from '../../../tui/cli/batch-mode.js';
import { DEFAULT_OPTIONS } from '../../../tui/config/global-options.js';
import type { CommandContext } from '../../../tui/connection/command-call.js';
import type { LocalNode, Supervisor } from '../../../tui/supervisor/types.js';
import { type BatchTarget, countSteps } from '../../../tui/tools/batch/batch.js';
import { readDrill } from '../../../tui/tools/batch/included-batches.js';
import type { BatchSessions } from '../../../tui/tools/batch/target.js';
import { formatDrillText, hasPassed } from '../../../tui/tools/drill/report.js';
import { runDrill } from '../../../tui/tools/drill/run-drill.js';
import { runLine } from './command-fakes.js';

/** Called when a step sends a request that changes a node. The request is dropped if this returns false. */
type RequestFilter = () => boolean;

/** The outages of a machine that runs tests say nothing about the drill. */
const ALLOWED_OUTAGE_MS = 60_000;
const FAULT_REQUESTS = ['partition', 'slow', 'fill'];

export function describeIncludedDrill(name: string, nodes: number): void {
  describe(`drill ${name} on ${nodes} nodes`, function () {
    this.timeout(300_000);
    const file = readDrill(name);
    const batch = { ...file, drill: { ...file.drill, allowedOutage_ms: ALLOWED_OUTAGE_MS } };
    const target = { ...batch.target, nodes } as BatchTarget;
    const never = new AbortController().signal;
    let sessions: BatchSessions;

    const run = (filter: RequestFilter, interrupt = never, onStepStart: (line: string) => void = () => {}) =>
      runDrill(batch, {
        sessions: {
          context: (client) =>
            client === 'main' ? intercept(sessions.context(client), filter) : sessions.context(client),
          vanish: () => {},
        },
        clock: realClock,
        interrupt,
        forceStop: never,
        onStepStart,
        report: () => {},
      });

    const expectHealthy = async () => {
      const context = sessions.context('checker');
      expect((await runLine(context, 'health')).result).to.deep.equal({ healthy: true, problems: [] });
      expect((await runLine(context, 'nodes')).result).to.have.lengthOf(nodes);
    };

    before(async () => {
      // `faults` must not override a file's `faults: hold-writes`.
      sessions = createSessions(batch, target, { ...DEFAULT_OPTIONS, faults: true, timeout: 30_000 });
      await sessions.open(target, never);
    });

    after(() => sessions.close());

    it('passes, with evidence of its faults', async () => {
      const result = (await run(() => true)) ?? expect.fail('interrupted');
      expect(hasPassed(result), formatDrillText(result)).to.equal(true);
      expect(result.faults).to.not.deep.equal([]);
      await expectHealthy();
    });

    it('fails if its fault injection reports success and does nothing', async () => {
      const result = (await run(() => false)) ?? expect.fail('interrupted');
      expect(hasPassed(result)).to.equal(false);
      expect(
        result.faults.map(({ verified }) => verified),
        formatDrillText(result),
      ).to.include(false);
      await expectHealthy();
    });

    for (let step = 1; step <= countSteps(batch); step++)
      it(`leaves a healthy cluster if it is cancelled during step ${step}`, async () => {
        const interrupt = new AbortController();
        let started = 0;
        const cancelIfDue = () => {
          if (started === step) interrupt.abort();
          return true;
        };
        const result = await run(cancelIfDue, interrupt.signal, (line) => {
          started++;
          // The other steps are cancelled while their request is in flight.
          if (/^(sleep|transfer|node)/.test(line)) cancelIfDue();
        });
        expect(result, result === null ? '' : formatDrillText(result)).to.equal(null);
        await expectHealthy();
      });
  });
}

function intercept(context: CommandContext, filter: RequestFilter): CommandContext {
  return {
    ...context,
    async cluster() {
      const cluster = await context.cluster();
      const admin: Cluster['admin'] = (request, argument, options) =>
        FAULT_REQUESTS.includes(request) && !filter()
          ? cluster.admin('faults', {}, options)
          : cluster.admin(request, argument, options);
      return override(cluster, { admin });
    },
    async supervisor() {
      const supervisor = (await context.supervisor()) as Supervisor;
      const find = (id: string) => supervisor.nodes.find((node) => node.id === id) as LocalNode;
      return override(supervisor, {
        control: async (action, id) => (filter() ? supervisor.control(action, id) : find(id)),
        add: async (id, address) => (filter() ? supervisor.add(id, address) : find(id)),
        forget: async (id) => (filter() ? supervisor.forget(id) : find(id)),
      });
    },
  };
}

/** The methods are bound to `target`, because they use its private members. */
function override<T extends object>(target: T, members: Partial<T>): T {
  return new Proxy(target, {
    get(_, name) {
      const value: unknown = Reflect.get(name in members ? members : target, name);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}
