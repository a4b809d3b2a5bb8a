// Writes the pictures of the README. "make screenshots" runs it.
import { start } from './harness.js';

const { origin, browser, stop } = await start('readme');
try {
  for (const [name, colorScheme] of [['healthy', 'light'], ['stuck', 'dark']]) {
    const page = await browser.newPage({ colorScheme, viewport: { width: 1280, height: 800 }, deviceScaleFactor: 2 });
    await page.goto(`${origin}/readme-${name}/`);
    await page.waitForSelector('.loaded');
    await page.screenshot({ path: `../../docs/dashboard-${name}.png`, fullPage: true });
  }
} finally {
  await stop();
}
