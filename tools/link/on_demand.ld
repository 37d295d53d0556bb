/* The code of tools, console and object store, for which no shard waits. A busy node loads all other code
   beforehand: see engine/ring/src/program_pages.rs. */
SECTIONS { chiplog_on_demand : {
  *(chiplog_on_demand .text._ZN7chiplog* .text._ZN7benches* .text._ZN7console* .text._ZN12object_store*)
  */libbenches-*.rlib:*(.text*)
  */libclap*.rlib:*(.text*)
  */libclient-*.rlib:*(.text*)
  */libconsole-*.rlib:*(.text*)
  */libformats-*.rlib:*(.text*)
  */libindicatif-*.rlib:*(.text*)
  */libobject_store-*.rlib:*(.text*)
  */libprotox_parse-*.rlib:*(.text*)
  */libquick_xml-*.rlib:*(.text*)
  */libtoml*.rlib:*(.text*)
} } INSERT BEFORE .text;
