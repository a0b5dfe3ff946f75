/**
 * Tests that the data directories of the latest release still load and serve their contents. The other fixtures in
 * `test/released` are in `release-compatibility.full.test.ts`.
 */
import { useArchivedCluster } from '../support/released/clusters.js';
import { testContentsOfRelease040 } from '../support/released/contents-0.4.0.js';

describe('the data directories of release 0.4.0', () => {
  // The BullMQ backend needs all members to run this release.
  testContentsOfRelease040(useArchivedCluster('ba19ee70', ['n1', 'n2', 'n3']));
});
