/** Tests that the panels of the home screen show whole figures, count hidden rows and mask session IDs. */
import { expect } from 'chai';
import { maskSessionIds } from '../../../../../tui/screen/view/masked-names.js';
import { truncateEnd } from '../../../../../tui/terminal/cells.js';
import { healthyEvents } from '../../../../support/tui/fake-cluster.js';
import { RenderedScreen } from '../../../../support/tui/rendered-screen.js';

const SESSION_ID = 'Xk3fQ9zLm2-Vb7TnR4wYc8_HdJ5sPa6E';
const clients = [1, 2, 3].map((session) => ({ session, client: `billing-worker-${session}` }));
const locks = [...'abcdef'].map((letter) => ({
  ...{ name: `nightly-report-of-region-${letter}`, mode: 's' as const, since_ms: 754_000 },
  ...{ held: 17, holders: clients, waiting: 123, queue: clients },
}));
const changes = [...'abcde'].map(
  (letter) => ({ key: `${letter}:${SESSION_ID}`, state: 'M', version: 1, cause: 'write', since_ms: 0 }) as const,
);
const cache = { modified: 5, exclusive: 0, shared: 0, invalid: 0, hits: 0, misses: 0, changes };

async function render(columns: number, rows: number, state = {}): Promise<string> {
  const screen = new RenderedScreen({ columns, rows }).observe(...healthyEvents());
  for (const node of ['n1', 'n2', 'n3'])
    screen.observe({ kind: 'status', node, whole: false, state: { locks, cache, ...state } });
  return await screen.text().finally(() => screen.close());
}

describe('the panels of the home screen', () => {
  for (const [columns, rows, lockRow] of [
    [80, 24, /shared +17: .* 123:/],
    [120, 40, /shared +17: .* 12m 34s +123:/],
  ] as const)
    it(`show whole figures, the number of hidden rows and no session ID at ${columns}x${rows}`, async () => {
      const text = await render(columns, rows);
      expect(text)
        .to.match(lockRow)
        .and.match(/3 more: F4.*2 more: F5/);
      expect(text).to.contain('a:Xk3f***').and.not.contain('Xk3fQ');
    });

  for (const [columns, rows] of [
    [70, 20],
    [80, 24],
    [120, 40],
  ] as const)
    it(`show the use, budget and evictions of evictable keys at ${columns}x${rows}`, async () => {
      const evictable = { keys: 9, keys_max: 100, bytes: 12_300_000, bytes_max: 45_600_000, evictions: 789 };
      for (const state of [{ evictable }, { evictable, cache: { ...cache, changes: [] } }])
        expect(await render(columns, rows, state))
          .to.contain('12.3 MB of 45.6 MB')
          .and.contain('789 evicted');
    });

  it('count the entries that a one-line summary omits', async () => {
    expect(await render(70, 20))
      .to.match(/locks .* 5 more/)
      .and.match(/cache +a:Xk3f\*\*\* .* \d more/);
  });

  it('mask random and labelled IDs, but no ordinary name', () => {
    for (const name of [SESSION_ID, 'sess:abcdefghij', 'cart/123e4567-e89b-12d3-a456-426614174000', '0f'.repeat(16)])
      expect(maskSessionIds(name)).to.match(/^(\w+[:/])?\w{4}\*\*\*$/);
    for (const name of ['user-profile-settings-v2', 'report:2026-01-31', 'sessions:count', 'maximumRetryCount'])
      expect(maskSessionIds(name)).to.equal(name);
  });

  it('mask a session ID in the path of a file', async () => {
    const files = [{ path: `sessions/${SESSION_ID}`, size: 1, version: 1, on: ['n1'], missing: [] }];
    for (const size of [
      { columns: 70, rows: 20 },
      { columns: 120, rows: 40 },
    ]) {
      const screen = new RenderedScreen(size).observe(...healthyEvents());
      screen.observe({ kind: 'status', node: 'n1', whole: false, state: { files } });
      expect(await screen.text().finally(() => screen.close())).to.contain('sessions/Xk3f***');
    }
  });

  it('cut a sentence before a figure, not within it', () => {
    const sentence = 'the disk of n1 1,243.5ms, n1 26ms';
    for (let width = 16; width <= 24; width++) expect(truncateEnd(sentence, width)).to.equal('the disk of n1 …');
    expect(truncateEnd(sentence, 25)).to.equal('the disk of n1 1,243.5ms…');
  });
});
