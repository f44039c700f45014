<?xml version="1.0" encoding="UTF-8"?>
<!-- The calls of Apache's rocketmq-exporter, through the version of the tools that it is built with. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftmq</groupId>
  <artifactId>classic-exporter</artifactId>
  <version>0.1.0</version>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- The tests set both. -->
    <rocketmq.version>4.9.4</rocketmq.version>
    <out>${project.basedir}/target</out>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-tools</artifactId>
      <version>${rocketmq.version}</version>
    </dependency>
  </dependencies>
  <build>
    <directory>${out}</directory>
  </build>
</project>
