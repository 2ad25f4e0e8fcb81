// The entry point.

import { render } from "preact";
import { App } from "./app";
import "./styles/theme.css";
import "./styles/layout.css";
import "./styles/components.css";
import "./styles/forms.css";
import "./styles/views.css";
import "./styles/versions.css";

render(<App />, document.body);
