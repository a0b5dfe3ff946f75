/** Tests how a node divides its time between backups and clients. */
import { expect } from 'chai';
import {
  BackupPacer,
  BUSY_AFTER_REQUEST_MS,
  BUSY_BACKUP_BYTES_PER_S,
  WAITING_STEPS_MAX,
} from '../../../../node/requests/backup-pacer.js';
import { VirtualTime } from '../../../support/virtual-time.js';

const STEP_MS = 20;
const STEP_BYTES = (BUSY_BACKUP_BYTES_PER_S * STEP_MS) / 1000;

class PacerFixture {
  readonly time = new VirtualTime();
  requestCount = 0;
  readonly pacer = new BackupPacer({ scheduler: this.time, countClientRequests: () => this.requestCount });
  /** The name of the backup of each step that has run. */
  readonly steps: string[] = [];

  /** Starts a backup that requests each step after the previous one. */
  startBackup(name: string, stepCount: number): void {
    this.pacer.schedule(() => {
      this.steps.push(name);
      if (stepCount > 1) this.startBackup(name, stepCount - 1);
      return STEP_BYTES;
    });
  }

  /** Serves a client request in each millisecond. */
  serveClients(duration_ms: number): void {
    for (let ms = 0; ms < duration_ms; ms++) {
      this.requestCount++;
      this.time.advance(1);
    }
  }
}

describe('the pace of backups', () => {
  it('has no pause on a node without client requests, but only one step in each loop iteration', () => {
    const fixture = new PacerFixture();
    for (const name of ['a', 'b']) fixture.startBackup(name, 100);
    fixture.time.runOneDeferred();
    expect(fixture.steps).to.have.length(1);
    fixture.time.runAllDeferred();
    expect(fixture.steps).to.have.length(200);
  });

  it('divides the rate of a busy node equally among its backups', () => {
    const fixture = new PacerFixture();
    for (const name of ['a', 'b']) fixture.startBackup(name, 100);
    fixture.serveClients(49 * STEP_MS);
    expect(fixture.steps.join('')).to.equal('ab'.repeat(25));
  });

  it('returns to full speed after the last client request', () => {
    const fixture = new PacerFixture();
    fixture.startBackup('a', 100);
    fixture.serveClients(1);
    fixture.time.advance(BUSY_AFTER_REQUEST_MS - 2);
    expect(fixture.steps).to.have.length(3);
    fixture.time.advance(STEP_MS);
    expect(fixture.steps).to.have.length(100);
  });

  it('slows down at the first client request, without repaying the steps at full speed', () => {
    const fixture = new PacerFixture();
    fixture.startBackup('a', 200);
    while (fixture.steps.length < 100) fixture.time.runOneDeferred();
    fixture.serveClients(2.5 * STEP_MS);
    expect(fixture.steps).to.have.length(102);
  });

  it('rejects a step while too many are waiting', () => {
    const fixture = new PacerFixture();
    for (let i = 0; i < WAITING_STEPS_MAX; i++) fixture.startBackup('a', 1);
    expect(() => fixture.startBackup('b', 1)).to.throw('backup requests are waiting');
  });
});
