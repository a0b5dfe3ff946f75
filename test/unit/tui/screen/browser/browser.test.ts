/** Tests the browser's selection, paging, filter, actions and rendering, on a list in memory. */
import { expect } from 'chai';
import { textBlock, valueBlock } from '../../../../../tui/screen/browser/value-text.js';
import { toBrowserAction } from '../../../../../tui/screen/state/browser-input.js';
import { pickRecordedState } from '../../../../../tui/screen/state/screen-state.js';
import { displayWidth } from '../../../../../tui/terminal/cells.js';
import { BrowserDriver, deadJob } from '../../../../support/tui/browser-driver.js';

const jobsFrom = (first: number, count: number) => Array.from({ length: count }, (_, i) => deadJob(first + i));
const browse = (count: number, readonly = false) => new BrowserDriver(jobsFrom(101, count), readonly).refresh();
const selectedLine = (driver: BrowserDriver) => driver.rows.findIndex((row) => row.includes('▸'));

describe('the browser', () => {
  describe('selection', () => {
    it('stays on the same item and screen line if earlier items appear or leave', async () => {
      const driver = await (await browse(60)).press('pagedown', 'down', 'up', 'up');
      const before = [driver.selectedId, selectedLine(driver)];
      expect(before[0]).to.equal('118');
      for (const jobs of [jobsFrom(90, 71), jobsFrom(101, 60).filter(({ id }) => id !== '110')]) {
        driver.jobs = jobs;
        await driver.refresh();
        expect([driver.selectedId, selectedLine(driver)]).to.eql(before);
      }
    });

    it('moves to the next item if the selected one leaves, or to the previous one at the end', async () => {
      const driver = await (await browse(5)).press('down', 'down');
      driver.jobs = [deadJob(102), deadJob(105)];
      expect((await driver.refresh()).selectedId).to.equal('105');
      driver.jobs = [deadJob(100), deadJob(101), deadJob(102)];
      expect((await driver.refresh()).selectedId).to.equal('102');
    });

    it('follows an item that new items push beyond the first window', async () => {
      const driver = await browse(1);
      for (let count = 11; count <= 101; count += 10) {
        driver.jobs = jobsFrom(102 - count, count);
        expect((await driver.refresh()).selectedId).to.equal('101');
      }
    });

    it('follows a completed job even if thousands of jobs complete between two refreshes', async () => {
      const driver = await new BrowserDriver(jobsFrom(5001, 100)).press('left', 'down');
      driver.jobs = jobsFrom(1, 5100);
      expect((await driver.refresh()).selectedId).to.equal('5002');
      expect((await driver.press(...Array(50).fill('up'))).selectedId).to.equal('4952');
    });

    it('stays near the top of the dead letters if the selected one, or the whole window, leaves', async () => {
      const driver = await new BrowserDriver(jobsFrom(1, 1000)).press('left', 'left');
      for (const first of [2, 300]) {
        driver.jobs = jobsFrom(first, 700);
        expect((await driver.refresh()).selectedId).to.equal(String(first));
      }
    });

    it('stays on the same item if the terminal shrinks', async () => {
      const driver = await new BrowserDriver(jobsFrom(1, 500)).resize(120, 40).press('pagedown', 'pagedown');
      expect((await driver.resize(40, 8).refresh()).text).to.match(/▸ +69 /);
    });
  });

  describe('paging', () => {
    it('visits every item in order in both directions, with at most one window in memory', async () => {
      const driver = await browse(300);
      for (const [key, ids] of [
        ['down', jobsFrom(102, 299)],
        ['up', jobsFrom(101, 299).reverse()],
      ] as const) {
        for (const { id } of ids) {
          expect((await driver.press(key)).selectedId).to.equal(id);
          expect(driver.state.browser.list.window.items.length).to.be.at.most(72);
        }
      }
    });

    it('jumps to the end of a long list, and back from there by page and to the start', async () => {
      const driver = await browse(5000);
      expect(driver.text).to.contain('1 of 72+');
      expect((await driver.press('end')).text).to.contain('5,000 of 5,000');
      expect((await driver.press(...Array(10).fill('pageup'))).selectedId).to.equal(String(5100 - 10 * 18));
      expect((await driver.press('home')).selectedId).to.equal('101');
    });

    it('returns to the remaining items if all items from the displayed window on have left', async () => {
      const driver = await (await browse(1000)).press('end');
      driver.jobs = jobsFrom(101, 3);
      expect((await driver.refresh()).text).to.contain('body-101');
    });
  });

  describe('sorting', () => {
    const sorted = (count: number) =>
      new BrowserDriver(jobsFrom(1, count).map((job) => ({ ...job, ranks: { failures: Number(job.id) } }))).press(
        's',
        's',
      );

    it('sorts and pages beyond the first window, and returns to the original order', async () => {
      const driver = await sorted(300);
      expect(driver.text)
        .to.contain('most failures first')
        .and.match(/▸ +300 /);
      expect((await driver.press(...Array(10).fill('pagedown'))).selectedId).to.equal('120');
      expect((await driver.press('end')).selectedId).to.equal('1');
      expect((await driver.press('s', 'down')).selectedId).to.equal('2');
    });

    it('reports a list that is too long to sort', async () => {
      expect((await sorted(10_000)).text).not.to.contain('Incomplete');
      expect((await sorted(10_001)).text).to.contain('only the first 10,000 items are sorted');
    });
  });

  describe('marks', () => {
    it('are cleared by Esc, a new filter or another job state', async () => {
      for (const keys of [['escape'], ['/', '1'], ['tab'], ['M']]) {
        const driver = await (await browse(3)).press('M');
        expect(driver.text).to.contain('3 marked');
        expect((await driver.press(...keys)).text).not.to.contain('marked');
      }
    });

    it('last outside the window, up to 200 jobs', async () => {
      const driver = await browse(1000);
      expect((await driver.press(...Array(201).fill('m'))).text).to.contain('Only 200 jobs can be marked');
      expect((await driver.press('home', 'r')).text).to.contain('retry 200 jobs of queue mail?');
    });
  });

  describe('filter', () => {
    it('finds items beyond the first window, ignoring case, and treats action keys as text', async () => {
      const driver = new BrowserDriver([...jobsFrom(1, 2000), deadJob(2001, 'Export')]);
      await driver.press('/', ...'eXpoRx', 'backspace', 'enter');
      expect(driver.selectedId).to.equal('2001');
      expect(driver.text).to.contain('1 of 1 ').and.contain('/eXpoR');
      expect(driver.state.browser.requested).to.equal(null);
    });

    it('loses a whole emoji or one combining mark with each Backspace', async () => {
      const driver = await (await browse(3)).press('/', ...'ไม่👩‍👩‍👧', 'backspace', 'backspace');
      expect(driver.state.browser.list.filter).to.equal('ไม');
    });

    it('rejects input that would make it too long', async () => {
      const driver = await (await browse(3)).press('/', ...'z'.repeat(256));
      expect(driver.text).to.contain('input rejected: a filter can have at most 255 characters');
    });

    it('is kept when the job state changes, and is cleared by Esc before Esc leaves the list', async () => {
      const driver = await (await browse(3)).press('/', 'z', 'enter', 'left', 'left');
      expect(driver.text).to.contain('[dead]').and.contain('No job matches the filter.');
      expect((await driver.press('escape')).text).to.contain('body-101');
      expect((await driver.press('escape')).text).to.contain('[queues]');
      expect((await driver.press('escape')).state.browser.isOpen).to.equal(false);
    });
  });

  describe('actions', () => {
    it('removes the job that the confirmation names, even if the selection has moved since', async () => {
      const driver = await (await browse(3)).press('x');
      driver.jobs = jobsFrom(102, 2);
      expect((await driver.refresh()).text).to.contain('remove job 101 of queue mail? This cannot be undone.');
      expect((await driver.press('y')).state.browser.requested).to.nested.include({
        'targets[0].id': '101',
        phase: 'confirmed',
      });
    });

    it('cancels a removal on any key but y', async () => {
      for (const key of ['n', 'enter', 'escape', 'x'])
        expect((await (await browse(3)).press('x', key)).state.browser.requested, key).to.equal(null);
    });

    it('starts no second action while one is running', async () => {
      const driver = await (await browse(3)).press('r', 'y', 'down', 'r');
      expect(driver.state.browser.requested).to.nested.include({
        'targets[0].id': '101',
        action: 'retry',
        phase: 'confirmed',
      });
    });

    it("offers only the actions that the job's state allows, and explains a refusal", async () => {
      const driver = await (await browse(3)).press('p');
      expect(driver.rows.at(-1)).to.contain('r retry  x remove').and.not.contain('promote');
      expect(driver.text).to.contain('Only a delayed job can be promoted.');
      expect(driver.state.browser.requested).to.equal(null);
    });

    it('neither offers nor requests an action in read-only mode', async () => {
      const driver = await browse(3, true);
      expect(driver.text).not.to.match(/retry|remove/);
      for (const key of ['r', 'p', 'x', 'P']) {
        expect((await driver.press(key)).text).to.contain('read-only mode');
        expect(driver.state.browser.requested).to.equal(null);
      }
    });

    it('ignores pasted text outside the filter', async () => {
      const { browser } = (await browse(3)).state;
      const paste = { kind: 'paste', text: 'r', isTruncated: false } as const;
      expect(toBrowserAction(browser, paste, () => ({ page: 1, max: 0 }))).to.equal(null);
    });
  });

  describe('display', () => {
    const stack = Array.from({ length: 100 }, (_, i) => `    at frame${i + 1}()`).join('\n');

    it('scrolls details up to their last line, and keeps the offset across a refresh', async () => {
      const details = { fields: [], blocks: [textBlock('Stack', stack)] };
      const driver = await (await (await browse(1)).open(details)).press('end', 'down', 'up');
      driver.dispatch({ do: 'described', details });
      expect(driver.text).to.contain('frame99()').and.not.contain('frame100()');
    });

    it('keeps the details of a job that is gone, says so, and offers no action', async () => {
      const driver = await (await browse(1)).open({ fields: [['state', 'dead']], blocks: [], actions: ['retry'] });
      await driver.dispatch({ do: 'described', details: null }).press('r');
      expect(driver.text).to.contain('state  dead').and.contain('job 101 of queue mail no longer exists');
      expect(driver.text).not.to.contain('retry');
    });

    it('shows a failed refresh below the last known items, until a refresh succeeds', async () => {
      const driver = (await browse(1)).dispatch({ do: 'failed', text: 'NO_LEADER: no leader' });
      expect(driver.text).to.contain('body-101').and.contain('NO_LEADER').and.contain('last known');
      expect((await driver.refresh()).text).not.to.contain('NO_LEADER');
    });

    it('fills the terminal exactly at every size, whatever text the items contain', async () => {
      const text = `\u001b[2J\u001b]0;title\u0007\u202e宽字👩‍👩‍👧\0\r${'宽x'.repeat(300)}`;
      const driver = await new BrowserDriver([deadJob(1, text), deadJob(2, text)]).refresh();
      const expectExactFit = () => {
        for (const [columns, rows] of [
          [40, 8],
          [80, 24],
          [121, 40],
        ] as const) {
          driver.resize(columns, rows);
          expect(driver.rows.map(displayWidth)).to.eql(Array(rows - 1).fill(columns));
          expect(driver.rows.join('')).not.to.match(/[\p{Cc}\p{Cf}]/u);
          expect(driver.rows.at(-1)).to.contain('Esc');
        }
      };
      expectExactFit();
      await driver.press('/', '宽');
      driver.dispatch({ do: 'failed', text });
      expectExactFit();
      await driver.press('enter');
      await driver.open({ fields: [[text, text]], blocks: [textBlock(text, text)] });
      expectExactFit();
      expect((await driver.press('end')).text).to.contain('\\u001b[2J');
    });

    it('shows a figure whole, or hides and counts its column', async () => {
      const cells = [
        '1234567',
        'delayed',
        'n'.repeat(30),
        'k'.repeat(30),
        '4321',
        'in 29d 23h',
        'b'.repeat(30),
        'e'.repeat(30),
      ];
      const driver = await new BrowserDriver([{ ...deadJob(1), cells }]).refresh();
      for (let columns = 40; columns <= 130; columns++) {
        const [, , header = '', row = ''] = driver.resize(columns, 24).rows;
        expect(row.replace(/ 1234567 | 4321 | in 29d 23h /g, ''), row).not.to.match(/\d/);
        expect((header.match(/[A-Z]+/g)?.length ?? 0) + Number(/\+\d/.exec(header) ?? 0), header).to.equal(8);
      }
    });

    it('truncates a huge value and states its length', () => {
      const { title, text } = valueBlock('Body', 'x'.repeat(900_000));
      expect([title, text.length]).to.eql(['Body (first 50,000 of 900,000 characters)', 50_000]);
    });

    it('keeps browsed values out of recordings', async () => {
      expect(JSON.stringify(pickRecordedState((await browse(1)).state))).not.to.contain('body-101');
    });
  });
});
