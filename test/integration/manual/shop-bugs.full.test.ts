/** Plants one bug at a time in a copy of the example shop. Its suite or drill must fail, and name the cause. */
import { expect } from 'chai';
import { DRILL_COMMAND, ShopProject, SUITE_COMMAND } from '../../support/docs/shop-project.js';

interface Bug {
  readonly name: string;
  readonly original: string;
  readonly replacement: string;
  /** A part of the title of the suite's test that must fail, and the cause that its output must name. */
  readonly suite: { readonly title: string; readonly cause: RegExp };
  /** The cause that the drill's output must name. Absent if only the suite can catch the bug. */
  readonly drill?: RegExp;
}

const BUGS: readonly Bug[] = [
  {
    name: 'a handler that is not idempotent',
    original: 'if (booking !== undefined) return;',
    replacement: '',
    suite: { title: 'delivered twice', cause: /the order handler must be idempotent.*-600\s+\+300/s },
    drill: /MISS.*books each order once/,
  },
  {
    name: 'a write without its fence',
    original: 'await render(revenue), { fence }',
    replacement: 'await render(revenue)',
    suite: { title: 'lost its lock', cause: /the fence must stop the write of a former lock holder.*-stale/s },
  },
  {
    name: 'an unhandled lost lock',
    original: "election('report').run({ pid: process.pid }, publish, { signal })",
    replacement: "withLock('report', publish, { signal })",
    suite: { title: 'lost its lock', cause: /the writer must survive the loss of its lock/ },
    drill: /LOCK_LOST/,
  },
  {
    name: 'a cart that expires after 15 seconds',
    original: '15 * 60_000',
    replacement: '15 * 1000',
    suite: { title: 'keeps a cart', cause: /a cart must not expire within 14 minutes/ },
  },
  {
    name: 'a cart that expires after 15 hours',
    original: '15 * 60_000',
    replacement: '15 * 3_600_000',
    suite: { title: 'keeps a cart', cause: /a cart must expire after 15 minutes/ },
  },
];

async function expectFailure(bug: Bug, command: string, cause: RegExp): Promise<string> {
  using project = new ShopProject();
  project.edit(bug.original, bug.replacement);
  const { code, output } = await project.run(command);
  expect(code, output).to.equal(1);
  expect(output, output).to.match(cause);
  return output;
}

describe('the example shop with a planted bug', function () {
  this.timeout(180_000);

  for (const bug of BUGS) {
    const { name, suite, drill } = bug;

    it(`fails its suite for ${name}, and describes the cluster`, async () => {
      const output = await expectFailure(bug, `${SUITE_COMMAND} --fgrep '${suite.title}'`, suite.cause);
      expect(output).to.include('health: ');
    });

    if (drill)
      it(`fails its drill for ${name}`, async () => {
        await expectFailure(bug, DRILL_COMMAND, drill);
      });
  }
});
