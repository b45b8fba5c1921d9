"""The MkDocs hook that adds the generated pages. They are not stored, so they cannot become outdated."""

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

from devtools.docs import api, cli, configuration, gates, metrics


def on_files(files: Files, config: MkDocsConfig) -> Files:
    pages = {
        **api.render_pages(),
        "cli": cli.render_page(),
        "chart": configuration.render_chart_page(),
        "settings": configuration.render_settings_page(),
        "metrics": metrics.render_page(),
        "gates": gates.render_page(),
    }
    for name, content in pages.items():
        files.append(File.generated(config, f"reference/{name}.md", content=content))
    return files
