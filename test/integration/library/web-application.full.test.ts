/** Runs an Express application with all three stores as three processes, while its three nodes restart or crash. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { ChildProgram } from '../../support/processes/program.js';
import { runBash } from '../../support/processes/shell.js';
import { until } from '../../support/until.js';

const APP_PATH = fileURLToPath(new URL('../../support/client/express-app.js', import.meta.url));
const BROWSER_COUNT = 12;
const PAGES_PER_SESSION = 4;
const THINK_TIME_MS = 50;

interface Visitor {
  readonly user: string;
  readonly cookie: string;
  requestedPage: number;
  /** The last page whose request succeeded, or 0. */
  servedPage: number;
}

/** Browsers that keep logging in as new users and requesting pages, from each application process in turn. */
class Traffic {
  readonly failures: string[] = [];
  /** The responses that lacked the user's session, or had an outdated Keyv value. */
  readonly wrongResponses: string[] = [];
  /** The number of remaining requests that the rate limiter reported with each served page. */
  readonly remainders: number[] = [];
  readonly #visitors: Visitor[] = [];
  readonly #urls: readonly string[];
  readonly #browsers: Promise<void>[];
  #requestCount = 0;
  #isStopping = false;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
    this.#browsers = Array.from({ length: BROWSER_COUNT }, () => this.#browse());
  }

  async waitForPages(): Promise<void> {
    const count = this.remainders.length + BROWSER_COUNT * PAGES_PER_SESSION;
    await until(
      'more pages are served',
      () => this.remainders.length >= count,
      () => this.failures.join('\n'),
    );
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#browsers);
  }

  /** Requests one more page in each session whose login succeeded. */
  async revisit(): Promise<void> {
    for (let i = 0; i < this.#visitors.length; i += BROWSER_COUNT)
      await Promise.all(this.#visitors.slice(i, i + BROWSER_COUNT).map((visitor) => this.#requestPage(visitor)));
  }

  async #browse(): Promise<void> {
    while (!this.#isStopping) {
      await sleep(THINK_TIME_MS);
      const user = crypto.randomUUID();
      const login = await this.#request(`/login/${user}`, '');
      if (login === null) continue;
      const cookie = login.headers.get('set-cookie')?.split(';')[0] ?? '';
      const visitor = { user, cookie, requestedPage: 0, servedPage: 0 };
      this.#visitors.push(visitor);
      while (visitor.requestedPage < PAGES_PER_SESSION && !this.#isStopping) {
        await sleep(THINK_TIME_MS);
        await this.#requestPage(visitor);
      }
    }
  }

  async #requestPage(visitor: Visitor): Promise<void> {
    const response = await this.#request(`/page/${++visitor.requestedPage}`, visitor.cookie);
    if (response === null) return;
    const { user, previousPage = 0 } = JSON.parse(response.body);
    // A failed request may have stored a later page.
    if (user !== visitor.user || previousPage < visitor.servedPage)
      this.wrongResponses.push(`${response.body} for ${JSON.stringify(visitor)}`);
    visitor.servedPage = visitor.requestedPage;
    this.remainders.push(Number(response.headers.get('x-ratelimit-remaining')));
  }

  async #request(path: string, cookie: string): Promise<{ headers: Headers; body: string } | null> {
    try {
      const url = `${this.#urls[this.#requestCount++ % this.#urls.length]}${path}`;
      const response = await fetch(url, { headers: { cookie } });
      const body = await response.text();
      if (response.ok) return { headers: response.headers, body };
      this.failures.push(`${path}: ${response.status} ${body}`);
    } catch (error) {
      this.failures.push(`${path}: ${(error as Error).cause ?? error}`);
    }
    return null;
  }
}

describe('an Express application with sessions, a rate limit and Keyv in three processes', function () {
  this.timeout(180_000);
  describe('with the default durability', () => testApplication([], 0));
  // A `memory` write that was in flight to a killed node is not resent, and each browser has at most one.
  describe('with memory durability', () => testApplication(['--memory'], BROWSER_COUNT));
});

/** `interruptedMax` is the number of requests that can fail when a node is killed. */
function testApplication(flags: readonly string[], interruptedMax: number): void {
  let nodes: TestCluster;
  let programs: ChildProgram[] = [];
  let traffic: Traffic;

  before(async () => {
    nodes = await startTestCluster();
    programs = [1, 2, 3].map(() => new ChildProgram(APP_PATH, ...flags, ...nodes.addresses));
    await Promise.all(programs.map((program) => program.waitForOutput('\n')));
  });
  beforeEach(() => {
    traffic = new Traffic(programs.map(({ stdout }) => stdout.trim()));
    return traffic.waitForPages();
  });
  afterEach(() => traffic.stop());
  after(async () => {
    for (const program of programs) program.process.kill('SIGKILL');
    await Promise.all([...programs.map(({ ended }) => ended), nodes?.close()]);
  });

  it('fails no request, and counts each request once, during a rolling restart', async () => {
    const { code, out, err } = await runBash(nodes.folder, 'concord restart all --data . --timeout 60s');
    expect(code, out + err).to.equal(0);
    await traffic.waitForPages();
    await traffic.stop();
    await traffic.revisit();
    // A session is renewed after the response has begun, so Express can only log a failure.
    expect(programs.map(({ stderr }) => stderr).join('')).to.equal('');
    expect([...traffic.failures, ...traffic.wrongResponses]).to.deep.equal([]);
    const lowest = Math.min(...traffic.remainders);
    expect(traffic.remainders).to.have.members(traffic.remainders.map((_, i) => lowest + i));
  });

  it('loses no session, Keyv value or counted request when a node is killed', async () => {
    // This node leads the shard of the rate limiter's key, which also has some of the sessions and Keyv values.
    await nodes.kill(await nodes.leaderOfQueue('pages:127.0.0.1'));
    await traffic.waitForPages();
    await traffic.stop();
    const interrupted = traffic.failures.splice(0);
    expect(interrupted, interrupted.join('\n')).to.have.lengthOf.at.most(interruptedMax);
    await traffic.revisit();
    expect([...traffic.failures, ...traffic.wrongResponses]).to.deep.equal([]);
    expect(new Set(traffic.remainders).size).to.equal(traffic.remainders.length);
  });
}
