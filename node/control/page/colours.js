// The choice between light and dark.

import { find, mark } from "./html.js";

const COLOURS = "colours";

function paint() {
  localStorage.setItem(COLOURS, find("colours").value);
  mark(document.documentElement, "colours", find("colours").value);
}

find("colours").value = localStorage.getItem(COLOURS) ?? "";
find("colours").addEventListener("change", paint);
paint();
